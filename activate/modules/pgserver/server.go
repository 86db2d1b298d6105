package pgserver

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const wholeDataOperationTimeout = 24 * time.Hour

// Server gives access to a PostgreSQL server's directory and programs on this node, whether or not the server is running.
type Server struct {
	Layout
	Programs
	Owner *statedir.Owner // the server's Unix user; nil if the agent is not root, and so runs the server as its own user
	In    activate.Instance

	image *serverImage // nil if the server uses the node's installed programs
}

// Open returns an instance's server, with the programs of the version that the instance asks for. It changes nothing on disk.
func Open(ctx context.Context, in activate.Instance) (s Server, err error) {
	s = Server{Layout: Layout(in.StateDir), In: in}
	if in.Spec.UID == 0 && in.Spec.User == "" { // the instance is known only from the registry, which does not record its Unix user
		s.Owner, err = statedir.OwnerAt(s.Data())
	} else {
		s.Owner, err = statedir.OwnerOf(in.Spec)
	}
	if err != nil {
		return s, err
	}
	if in.Spec.Launch.Image {
		return s.withImagePrograms(ctx)
	}
	major := pglocal.Major(types.PostgreSQLVersion.In(in.Settings))
	if major == 0 {
		major, _ = s.DataMajor() // without data, major is 0, so any installed version will do
	}
	return s.WithMajor(ctx, major)
}

// WithMajor returns s with the programs of another major version. It also searches the directory of the programs that last ran on the data.
func (s Server) WithMajor(ctx context.Context, major int) (_ Server, err error) {
	if s.image != nil {
		return s, s.checkImageMatchesDataVersion(major)
	}
	if s.Programs, err = FindPrograms(ctx, types.PostgreSQLPrograms.In(s.In.Settings), major); err != nil && major != 0 {
		last, _ := os.ReadFile(s.Conf(programsFile)) // the error is ignored, because the file is missing before the server's first start
		if p, lastErr := FindPrograms(ctx, string(last), major); lastErr == nil {
			s.Programs, err = p, nil
		}
	}
	return s, err
}

func (s Server) programPath(name string) string {
	if s.image != nil {
		if found, err := s.image.Find(filepath.Join(s.Bin, name)); err == nil {
			return found
		} else if found, err = s.image.Find(name); err == nil {
			return found
		}
	}
	return filepath.Join(s.Bin, name)
}

// Command returns a command that runs a PostgreSQL program as the server's user. It sees only the server's directory, which MakeDirs must have
// created. A client program connects as the superuser, if the server was running when Command was called.
func (s Server) Command(program string, args ...string) runner.Command {
	c := runner.Command{Program: s.programPath(program), Dirs: []string{s.Bin}, Args: args, User: s.Owner.User(), Dir: "/", Timeout: wholeDataOperationTimeout,
		View: &runner.View{Write: []string{string(s.Layout)}}, System: s.In.System,
		Env: []string{"PGUSER=" + pglocal.Superuser, "PGDATABASE=" + pglocal.Superuser, "PGAPPNAME=isonomia", "PGOPTIONS=" + pglocal.SessionOptions(pglocal.ServerMajor(s.Sockets()))}}
	if s.image != nil {
		return s.commandInImage(c)
	}
	if s.Owner != nil { // initdb and postgres --single need a passwd entry for their user
		c.View.Lent = map[string]string{"/etc/passwd": statedir.RealPath(s.Conf(passwdFile))}
	}
	socket, err := pglocal.FindSocket(s.Sockets())
	if err != nil {
		c.Env = append(c.Env, "PGHOST="+s.Sockets()) // set PGHOST even without a socket, so that a client never connects to the machine's own PostgreSQL server
		return c
	}
	c.Env, c.View.Sockets = append(c.Env, "PGHOST="+socket.Dir, "PGPORT="+socket.Port), []string{socket.Path()}
	return c
}
