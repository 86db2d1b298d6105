package runner

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

var errNotFound = errors.New("find program")

// The exit codes by which shells and the dynamic loader say that a program cannot run.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
)

// Hindered reports whether a program failed because of the machine, and not because of its input: it is missing, did not
// start, was killed, or ran out of time, space or memory.
func Hindered(err error) bool {
	var run *Error
	if !errors.As(err, &run) {
		return errors.Is(err, errNotFound)
	}
	var exit *exec.ExitError
	if !errors.As(run.Err, &exit) {
		return errors.Is(run.Err, errTimeout) || errors.As(run.Err, new(syscall.Errno))
	}
	status, _ := exit.Sys().(syscall.WaitStatus)
	return ReportsShortage(run.Stderr) || status.Signal() == syscall.SIGKILL || exit.ExitCode() == exitNotExecutable || exit.ExitCode() == exitNotFound
}

// ReportsShortage reports whether a program's output says that it ran out of space or memory.
func ReportsShortage(output string) bool {
	output = strings.ToLower(output)
	phrases := []string{"no space left on device", "disk quota exceeded", "disk is full", "' is full", "cannot allocate memory", "out of memory"}
	return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(output, phrase) })
}
