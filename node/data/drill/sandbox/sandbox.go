// Package sandbox runs a subcommand of this program (see runner.Work) in an isolated imitation of the host.
//
// The subcommand is process 1 of new namespaces, so its children end with it, and it ends with the caller. Its only network interface is a loopback,
// which may carry the addresses of other machines. It sees the host's files through overlays, so its changes are discarded, and the host's Unix
// sockets and pipes are not connected. A read-only mount would leave those reachable.
//
// The subcommand keeps the caller's privileges. A program that runs as root can deliberately escape a sandbox.
package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Own is the directory for a sandbox's own files. It does not exist on the host.
const Own = "/.sandbox"

const (
	executablePath  = Own + "/isonomia"
	setupSubcommand = "sandbox"
)

// Spec describes a sandbox. It is passed on the command line, so every user of the machine can read it.
type Spec struct {
	Work    string
	Timeout time.Duration
	Dir     string   // an empty host directory to mount on; it stays empty
	Shared  []Shared // host directories to share, mounted in this order
	Hosts   []string // addresses and host names that lead to the sandbox's loopback interface
}

// Shared is a host directory that is mounted into the sandbox. Changes to it are kept.
type Shared struct {
	From, At string
	ReadOnly bool
}

func init() { runner.Work(setupSubcommand, setUpAndExec) }

// Run runs the subcommand spec.Work in a new sandbox. When Run returns, all processes of the sandbox have ended.
func Run(ctx context.Context, spec Spec, stdin io.Reader, stdout io.Writer) error {
	if err := Available(); err != nil {
		return err
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	return runner.Run(ctx, runner.Command{Program: runner.Self, Args: []string{setupSubcommand, string(text)},
		Isolated: true, SetsUp: true, Timeout: spec.Timeout, Stdin: stdin, Stdout: stdout})
}

// Available returns an error if this process cannot create a sandbox.
func Available() error {
	if !runner.CanIsolate() {
		return errors.New("this agent is not permitted to create the namespaces that isolate a service from production")
	}
	return nil
}

// setUpAndExec sets up files and network in the new namespaces, and executes the subcommand. It runs during init, and so on the main thread.
func setUpAndExec(args []string) error {
	var spec Spec
	if len(args) != 1 || json.Unmarshal([]byte(args[0]), &spec) != nil || os.Getpid() != 1 {
		return errors.New("a sandbox must be started with its configuration, and in its own namespaces")
	}
	unix.Umask(0o022)
	if err := changeRoot(spec); err != nil {
		return fmt.Errorf("make the files of a sandbox: %w", err)
	}
	if err := setUpNetwork(spec.Hosts); err != nil {
		return fmt.Errorf("make the network of a sandbox: %w", err)
	}
	_ = os.WriteFile("/proc/self/oom_score_adj", fmt.Append(nil, confine.ChoreScore), 0) // when memory runs out, the kernel should kill the sandbox before any service
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil {
		return fmt.Errorf("drop the privilege to mount file systems: %w", err)
	}
	return unix.Exec(executablePath, []string{runner.Self, spec.Work}, os.Environ())
}
