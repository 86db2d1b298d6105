package database

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// ErrNoAccess means that a client program or a login is missing. It does not mean that the data is damaged.
var ErrNoAccess = errors.New("no access")

const pollInterval = 200 * time.Millisecond

// Command is a program to run inside the database's container. Passwords must be passed in Env, not in Argv.
type Command struct {
	Argv, Env []string
	Discard   bool // discard standard output, which may be large
	// Stdin and Stdout are optional. Result.Stdout stays empty if Stdout is set.
	Stdin, Stdout *os.File
}

// Result holds the output and exit code of a finished Command.
type Result struct {
	Stdout, Stderr string
	Code           int
}

// Console runs a command in the database server's container. An error means that the command could not be run.
type Console func(context.Context, Command) (Result, error)

// Session queries a running database server through its image's client programs.
type Session struct {
	Server
	Console Console
	Ports   []int // the ports on which the server listens, if known
	// Root is the directory in which this process finds the container's files.
	Root string
	// AdminPassword is set if the server was started with AdmitAdministrator.
	AdminPassword string
	// OnDroppedSettings, unless nil, gets the names of the settings that a copy goes without.
	OnDroppedSettings func(names []string)
}

// Answer is the result of Ping.
type Answer int

// The possible results of Ping.
const (
	Unknown  Answer = iota // the image has no client program with which to ping the server
	Silent                 // the server accepts no connection
	Starting               // the server is recovering or loading its data
	Serving                // the server answers, even if it refuses the login
)

// Ping checks whether the database server accepts client connections.
func (s Session) Ping(ctx context.Context) Answer { return engines[s.Engine].ping(ctx, s) }

// Flush makes the server write everything that a clean shutdown would save, so that pausing it is enough for a consistent copy.
func (s Session) Flush(ctx context.Context) error { return engines[s.Engine].flushToDisk(ctx, s) }

// ReadAll makes the server read all its data, to detect damage. It may change the data, so use it only on a temporary server.
func (s Session) ReadAll(ctx context.Context) error {
	s.awaitRecovery(ctx)
	if err := engines[s.Engine].verifyByReadingAllData(ctx, s); ctx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

func (s Session) awaitRecovery(ctx context.Context) {
	for s.Ping(ctx) == Starting && ctx.Err() == nil {
		wait.For(ctx, pollInterval)
	}
}

// Run runs a user's command beside the server, and fails unless it exits with 0.
func (s Session) Run(ctx context.Context, argv []string) (Result, error) {
	s.awaitRecovery(ctx)
	return s.runFirstAvailableProgram(ctx, Command{Argv: argv[1:], Discard: true}, argv[0])
}

func (s Session) port() string {
	if usual := engines[s.Engine].defaultPort(); len(s.Ports) == 0 || slices.Contains(s.Ports, usual) {
		return strconv.Itoa(usual)
	}
	return strconv.Itoa(slices.Min(s.Ports))
}

// runFirstAvailableProgram runs the first of the given programs that exists in the image. c.Argv holds only the arguments.
func (s Session) runFirstAvailableProgram(ctx context.Context, c Command, programs ...string) (res Result, err error) {
	args := c.Argv
	for _, program := range programs {
		c.Argv = append([]string{program}, args...)
		if res, err = s.Console(ctx, c); err != nil {
			continue
		}
		if res.Code != 0 {
			err = fmt.Errorf("%s: exit status %d: %s", program, res.Code, truncateOutput(res.Stderr+" "+res.Stdout))
		}
		return res, err
	}
	return Result{}, fmt.Errorf("%w: %w", ErrNoAccess, err)
}

// loginError wraps the error of a failed database login in ErrNoAccess, unless the error shows that the data is damaged.
func (s Session) loginError(err error) error {
	if errors.Is(err, ErrNoAccess) || s.ShowsDamage(err.Error()) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNoAccess, err)
}

// lookupEnvOrFile returns the value of the first named environment variable that is set. As in the images, NAME_FILE may name a file with the value.
func (s Session) lookupEnvOrFile(ctx context.Context, names ...string) string {
	for _, name := range names {
		if value := cmp.Or(s.env[name], s.readContainerFile(ctx, s.env[name+"_FILE"])); value != "" {
			return value
		}
	}
	return ""
}

func (s Session) readContainerFile(ctx context.Context, name string) string {
	if name == "" {
		return ""
	}
	res, _ := s.runFirstAvailableProgram(ctx, Command{Argv: []string{"--", name}}, "cat") // the error is ignored: without the file's password, the login fails and is reported
	return strings.TrimRight(res.Stdout, "\n")
}

func (c Command) withArgs(args ...string) Command {
	c.Argv = slices.Concat(c.Argv, args)
	return c
}

func truncateOutput(output string) string {
	const most = 1000
	return strings.Join(strings.Fields(strings.ToValidUTF8(output[:min(len(output), most)], "")), " ")
}
