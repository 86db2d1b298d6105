package process

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
)

// Only a parent learns how a command ends. The parent of one that must outlive the agent is a helper: this program under another name. It holds a lock
// on a file for as long as it lives, and writes the result there, so that any later agent can wait for it.

const (
	detachedHelperName = "isonomia-run"
	outcomeFD          = 3
)

// detachedCommand is the helper's input. It is not in the arguments, because the variables have secrets.
type detachedCommand struct {
	Beside      Beside
	IsContained bool // of Beside.As
	PID         int
}

type outcome struct {
	Code  int    // with an error, it is that of an activate.NotExecutedError, or 0
	Error string `json:",omitempty"`
}

// ErrOutcomeUnknown says that a command's helper has ended before the command's result was written.
var ErrOutcomeUnknown = errors.New("the end of the command is not known, because its node was restarted or its supervisor was killed")

func (b Beside) runInHelper(ctx context.Context, pid int) (int, error) {
	plain := Beside{Env: b.Env, Argv: b.Argv, Given: b.Given, As: b.As, Dir: b.Dir}
	input, err := json.Marshal(detachedCommand{plain, b.As != nil && b.As.contained, pid})
	if err != nil {
		return 0, err
	}
	if err := syscall.Flock(int(b.Outcome.Fd()), syscall.LOCK_EX); err != nil {
		return 0, err
	}
	helper := exec.CommandContext(ctx, "/proc/self/exe")
	helper.Args, helper.SysProcAttr = []string{detachedHelperName}, &syscall.SysProcAttr{Setsid: true}
	helper.Stdin, helper.Stdout, helper.Stderr, helper.ExtraFiles = bytes.NewReader(input), b.Stdout, b.Stderr, []*os.File{b.Outcome}
	if err := helper.Start(); err != nil {
		return 0, fmt.Errorf("run %q: %w", b.Argv[0], err)
	}
	_ = helper.Wait() // the file says how the command has ended
	return readOutcome(b.Outcome.Name())
}

// AwaitOutcome returns what Beside.Run would have returned to an earlier agent. To end the wait, stop the command's instance.
func AwaitOutcome(path string) (code int, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, ErrOutcomeUnknown
	}
	defer f.Close()
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_SH)
	}
	return readOutcome(path)
}

func readOutcome(path string) (int, error) {
	var o outcome
	switch text, err := os.ReadFile(path); {
	case err != nil || json.Unmarshal(text, &o) != nil:
		return 0, ErrOutcomeUnknown
	case o.Error != "" && o.Code != 0:
		return 0, &activate.NotExecutedError{ExitCode: o.Code, Err: errors.New(o.Error)}
	case o.Error != "":
		return 0, errors.New(o.Error)
	}
	return o.Code, nil
}

func init() {
	if len(os.Args) != 1 || os.Args[0] != detachedHelperName {
		return
	}
	syscall.CloseOnExec(outcomeFD)
	result := os.NewFile(outcomeFD, "outcome")
	code, err := runDetached()
	o := outcome{Code: code}
	if notExecuted, ok := errors.AsType[*activate.NotExecutedError](err); ok {
		o = outcome{notExecuted.ExitCode, err.Error()}
	} else if err != nil {
		o = outcome{Error: err.Error()}
	}
	if json.NewEncoder(result).Encode(o) != nil || result.Sync() != nil {
		os.Exit(1)
	}
	os.Exit(0)
}

func runDetached() (code int, err error) {
	var c detachedCommand
	if err := json.NewDecoder(os.Stdin).Decode(&c); err != nil {
		return 0, err
	}
	b := c.Beside
	if b.As != nil {
		b.As.contained = c.IsContained
	}
	if b.Stdin, err = os.Open(os.DevNull); err != nil {
		return 0, err
	}
	b.Stdout, b.Stderr = os.Stdout, os.Stderr
	go OneOff{PID: c.PID}.EndWithCommand(context.Background())
	return b.Run(context.Background(), c.PID)
}
