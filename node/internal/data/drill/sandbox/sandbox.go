// Package sandbox runs a work of this program (see runner.Work) in a likeness of the machine, from which nothing leads to
// the real one.
//
// The work is process 1 of new namespaces, so all its children end with it, and it ends with the caller. Its only network
// interface is a loopback, which may carry the addresses of other machines. It sees the machine's files through overlays:
// what it changes is lost, and the machine's Unix sockets and pipes lead nowhere. A read-only mount would leave those open.
//
// The work keeps the caller's rights. A program of root can leave a sandbox on purpose.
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

// Own is a directory that only sandboxes have.
const Own = "/.sandbox"

const (
	program   = Own + "/isonomia"
	setupWork = "sandbox"
)

// Spec describes a sandbox. Every user of the machine can read it.
type Spec struct {
	Work    string
	Timeout time.Duration
	Dir     string   // an empty directory, which stays empty
	Shared  []Shared // in order
	Hosts   []string // addresses and names that lead to the loopback
}

// Shared is a directory of the machine that the work may really change.
type Shared struct{ From, At string }

func init() { runner.Work(setupWork, enter) }

// Run runs the work. When it returns, no process of the sandbox is left.
func Run(ctx context.Context, spec Spec, stdin io.Reader, stdout io.Writer) error {
	if err := Available(); err != nil {
		return err
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	return runner.Run(ctx, runner.Command{Program: runner.Self, Args: []string{setupWork, string(text)},
		Isolated: true, SetsUp: true, Timeout: spec.Timeout, Stdin: stdin, Stdout: stdout})
}

// Available returns why this process cannot make a sandbox.
func Available() error {
	if !runner.CanIsolate() {
		return errors.New("this agent is not permitted to create the namespaces that isolate a service from production")
	}
	return nil
}

// enter furnishes the new namespaces, and becomes the work. It runs on the main thread, as all of init does.
func enter(args []string) error {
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
	_ = os.WriteFile("/proc/self/oom_score_adj", fmt.Append(nil, confine.ChoreScore), 0) // the kernel should kill these before a service
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil {
		return fmt.Errorf("drop the privilege to mount file systems: %w", err)
	}
	return unix.Exec(program, []string{runner.Self, spec.Work}, os.Environ())
}
