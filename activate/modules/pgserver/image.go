package pgserver

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
)

// serverImage is a container image that provides a server's programs. They run as the service's user in the node's network, like installed programs.
type serverImage struct {
	*process.Image
	settings Settings // the PostgreSQL settings that are given on the service's command line
	port     string
	dataPath string // path of PGDATA within the volume
}

const (
	defaultPort = "5432"
	// defaultSocketDir is where PostgreSQL clients inside an image look for the server's socket.
	defaultSocketDir = "/var/run/postgresql"
	// imageSocketDir is where Layout.Sockets is mounted inside an image. It is short enough for a socket path.
	imageSocketDir = "/run/isonomia-postgresql"
)

// requiredImagePrograms must exist in an image. pg_rewind is optional: without it, a former primary is cloned instead.
var requiredImagePrograms = []string{"pg_basebackup", "pg_checksums", "pg_controldata", "sh", "cat", "stat"}

// imageProgramsCache caches the Programs of each image, by package and path. Packages are immutable, so entries never expire.
var imageProgramsCache sync.Map

func (s Server) withImagePrograms(ctx context.Context) (Server, error) {
	opened, err := process.OpenImage(s.In)
	if err != nil {
		return s, err
	}
	settings, err := opened.PostgreSQLSettings()
	if err != nil {
		return s, err
	}
	s.image = &serverImage{Image: opened, settings: settings, port: cmp.Or(settings["port"], opened.Env()["PGPORT"], defaultPort)}
	s.image.dataPath, _ = opened.PlaceInVolume()
	program, err := opened.Find(opened.Arguments()[0])
	if err != nil {
		return s, err
	}
	known, _ := imageProgramsCache.Load(s.In.Package + program)
	if s.Programs, _ = known.(Programs); s.Major != 0 {
		return s, nil
	}
	s.Bin = filepath.Dir(program)
	said, err := runner.Output(ctx, s.commandInImage(runner.Command{Program: program, Args: []string{"--version"}, User: s.Owner.User()}))
	if err == nil {
		s.Programs, err = parseRelease(s.Bin, said)
	}
	if err == nil {
		imageProgramsCache.Store(s.In.Package+program, s.Programs)
	}
	return s, err
}

// commandInImage changes a command to run inside the server's image, where it sees only the server's directory of the host.
func (s Server) commandInImage(c runner.Command) runner.Command {
	var env []string
	for name, value := range withoutClientVariables(s.image.Env()) {
		env = append(env, name+"="+value)
	}
	c.View, c.Env = nil, slices.Concat(env, c.Env, []string{"LC_ALL=C", "PGHOST=" + imageSocketDir, "PGPORT=" + s.image.port})
	c.Stdin, c.Stdout = strings.NewReader(""), io.Discard // use pipes for stdin and stdout, or root would open a /dev/null that the image controls
	c.System = s.In.System
	c.Enter = s.image.Enter(confine.Bind{From: statedir.RealPath(string(s.Layout)), At: string(s.Layout)},
		confine.Bind{From: s.Data(), At: s.image.DataDir}, confine.Bind{From: s.Sockets(), At: imageSocketDir})
	return c
}

// withoutClientVariables removes libpq's environment variables. PGPASSWORD, for example, would override a replica's password.
func withoutClientVariables(env map[string]string) map[string]string {
	env = maps.Clone(env)
	maps.DeleteFunc(env, func(name, _ string) bool {
		return strings.HasPrefix(name, "PG") && !strings.HasPrefix(name, "PG_") && name != "PGDATA" && name != "PGPORT"
	})
	return env
}

// checkImage returns an error if the service's image or command cannot work with replicas. Without an image, it returns nil.
func (s Server) checkImage() error {
	if s.image == nil {
		return nil
	}
	for _, name := range requiredImagePrograms {
		if _, err := s.image.Find(s.programPath(name)); err != nil {
			return fmt.Errorf("the service's image lacks the program %s, which replicas need", name)
		}
	}
	if shared := s.In.Spec.Launch.Binds.FirstShared(); shared != s.image.Volume.Shared {
		return fmt.Errorf("PostgreSQL's data directory %s is not in the service's volume %s: mount the volume at the data directory", s.image.DataDir, shared)
	}
	for _, declared := range s.In.Spec.Launch.OwnPorts() {
		if strconv.Itoa(declared) != s.image.port {
			return fmt.Errorf("PostgreSQL listens on port %s, not on %d: %s", s.image.port, declared,
				suggest.InLanguage(s.In.Spec.OfCompose, "list PostgreSQL's port in expose", `set the port's attribute "to"`))
		}
	}
	for _, name := range []string{"archive_command", "archive_library", "primary_conninfo", "synchronous_standby_names"} {
		if s.image.settings[name] != "" {
			return fmt.Errorf("with replicas, Isonomia sets %s: remove it from the command", name)
		}
	}
	if major, _ := s.DataMajor(); s.In.Known && major != 0 { // missing data is not an error here, because Start reports it
		return s.checkImageMatchesDataVersion(major)
	}
	return nil
}

func (s Server) checkImageMatchesDataVersion(major int) error {
	if major == s.Major {
		return nil
	}
	return fmt.Errorf("the service's image cannot open its data: the image has PostgreSQL %d, but the data is from version %d. Keep the image that wrote the data, or load a dump into a new service", s.Major, major)
}
