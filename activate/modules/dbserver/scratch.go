package dbserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

const (
	// scratchStartTimeout is how long a temporary server may take to create its files and start. It runs at a low priority.
	scratchStartTimeout = 5 * time.Minute
	// maxSocketDirLength leaves room for a socket's name in the 107 bytes of its path.
	maxSocketDirLength = 85
)

// Scratch is a temporary database server for one test restore. It has no network, sees only its own files, and dies with the agent.
type Scratch struct {
	Dir     string // the directory that holds the temporary server's files
	Sockets string // the directory for the server's Unix sockets, whose paths must be short
	user    *runner.User
}

// NewScratch makes the server's directories below dir, which the caller deletes. The server runs as user, or as nobody if that is nil.
func NewScratch(dir string, user *runner.User) (_ *Scratch, err error) {
	if user == nil {
		user = runner.Nobody()
	}
	s := &Scratch{Dir: filepath.Join(dir, "server"), user: user}
	s.Sockets = s.Dir
	if err = os.Mkdir(s.Dir, 0o700); err == nil && len(s.Dir) > maxSocketDirLength {
		s.Sockets, err = os.MkdirTemp("/tmp", "isonomia-scratch-")
	}
	if err == nil && user != nil {
		err = errors.Join(os.Chown(s.Dir, int(user.UID), int(user.GID)), os.Chown(s.Sockets, int(user.UID), int(user.GID)))
	}
	if err != nil {
		s.Close()
		return nil, activate.Untried(err)
	}
	return s, nil
}

// Close removes the socket directory if it was created outside the caller's directory.
func (s *Scratch) Close() {
	if s.Sockets != s.Dir {
		_ = os.RemoveAll(s.Sockets) // at worst, an unused socket file remains
	}
}

// Command returns a confined command for one of the server's programs.
func (s *Scratch) Command(program string, args ...string) runner.Command {
	return runner.Command{Program: program, Dirs: []string{filepath.Dir(program)}, Args: args, Env: []string{"TMPDIR=" + s.Dir}, Dir: s.Dir,
		User: s.user, View: &runner.View{Write: []string{s.Dir, s.Sockets}}, Isolated: true, Timeout: scratchStartTimeout}
}

// Serve starts a server, waits until ready returns nil, calls use, and kills the server. If the server does not start, or
// ends by itself, the error is activate.ErrUntried.
func Serve(ctx context.Context, server runner.Command, ready, use func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	server.Timeout = LoadTimeout
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		stop(errors.Join(errors.New("the scratch server (a temporary database server for test restores) exited"), runner.Run(ctx, server)))
	}()
	defer func() { stop(nil); <-ended }()

	if err := Await(ctx, scratchStartTimeout, func() error { return ready(ctx) }); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return activate.Untried(err)
	}
	err := use(ctx)
	if err != nil && ready(ctx) != nil {
		return fmt.Errorf("%w: the scratch server (a temporary database server for test restores) stopped answering, perhaps for lack of memory: %w", activate.ErrUntried, err)
	}
	return err
}
