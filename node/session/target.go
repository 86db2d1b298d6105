package session

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Target is the service instance in which an exec or cp session runs.
type Target struct {
	PID   int // 0 if the service has no process; Shell then says where its data is
	Given *process.Environment
	Shell runner.Command

	User      string // overrides the service's own user
	MayBeRoot bool   // the node allows sessions as root, and the caller may deploy all systems

	Env     []string // additional environment variables, each as NAME=VALUE
	Workdir string
}

// Exec runs a command in the instance, or a shell if no command is given.
func (t Target) Exec(ctx context.Context, b process.Beside, command []string) (int, error) {
	b, err := t.applyUserAndEnv(b)
	if err != nil {
		return 0, err
	}
	if err := t.checkOptions(); err != nil {
		return 0, err
	}
	b.Env = slices.Concat(b.Env, t.Env)
	b.Dir = t.Workdir
	if b.Argv = command; len(command) == 0 {
		b.Argv = append([]string{t.Shell.Program}, t.Shell.Args...)
	}
	if t.PID == 0 {
		return b.RunFor(ctx, t.Shell)
	}
	return b.Run(ctx, t.PID)
}

// HasEnded reports whether the target's process has exited. Entering it then fails in many ways, none of which tells a user the reason.
func (t Target) HasEnded() bool {
	_, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", t.PID)) // a process loses this link even before it is reaped
	return t.PID != 0 && errors.Is(err, fs.ErrNotExist)
}

func (t Target) checkOptions() error {
	if t.Workdir != "" && !path.IsAbs(t.Workdir) {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the working directory %.200q is not absolute", t.Workdir), Hint: "Begin the path with a slash."}
	}
	if slices.ContainsFunc(t.Env, func(v string) bool { return strings.Index(v, "=") < 1 || strings.Contains(v, "\x00") }) {
		return &api.Error{Code: api.CodeUsage, Message: "an environment variable is not in the form NAME=VALUE"}
	}
	return nil
}

// Copy copies files into or out of the instance.
func (t Target) Copy(ctx context.Context, b process.Beside, c process.Copy) (int, error) {
	b, err := t.applyUserAndEnv(b)
	if err != nil {
		return 0, err
	}
	return b.Copy(ctx, t.PID, t.Shell, c)
}

func (t Target) applyUserAndEnv(b process.Beside) (_ process.Beside, err error) {
	if b.Env, b.Given = t.Shell.Env, t.Given; t.User == "" {
		return b, nil
	}
	if b.As, err = process.FindAccount(t.User, t.PID, t.MayBeRoot); b.As != nil {
		b.Env = append(slices.Clip(b.Env), "HOME="+b.As.Home)
	}
	if errors.Is(err, process.ErrMachineUser) {
		err = &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("refused to act as %q: %v", t.User, err),
			Hint: `Leave out --user, or give an image isolation = "container". Otherwise the node's agent must run as root, the node must allow root (isonomia node allow NODE --allow-root), and you must be allowed to deploy all systems.`}
	}
	return b, err
}
