package activate

import (
	"fmt"
	"strings"
	"syscall"
	"time"
)

// PortTakenError says that another process uses a port that the instance must bind.
type PortTakenError struct {
	Name    string // the port's name in the model
	Port    int
	PID     int    // 0: the process is not visible to the agent, or has ended
	Program string // the command line, shortened
}

func (e *PortTakenError) Error() string {
	who := "a process that the agent cannot see"
	if e.PID != 0 {
		who = fmt.Sprintf("pid %d (%s)", e.PID, e.Program)
	}
	return fmt.Sprintf("port %d (%s) is taken by %s", e.Port, e.Name, who)
}

// CommandError says why a command cannot be run.
type CommandError struct {
	Command string
	Where   string // what was searched: a directory, or a PATH
	Reason  string // "not found", "not executable"
}

func (e *CommandError) Error() string {
	return fmt.Sprintf("command %q: %s in %s", e.Command, e.Reason, e.Where)
}

// NotReadyError says that an instance ran, but was not ready in time.
type NotReadyError struct {
	Within time.Duration
	Last   string   // the last probe's error, or the condition that was not met
	Output []string // the instance's last lines
}

func (e *NotReadyError) Error() string {
	return fmt.Sprintf("not ready within %v: %s; %s", e.Within, e.Last, lastOutput(e.Output))
}

// ExitedError says that an instance ended before it was ready.
type ExitedError struct {
	Exit   Exit
	Cause  string   // the probable cause and its remedy; "" if unknown
	Output []string // the instance's last lines
}

func (e *ExitedError) Error() string { return e.Reason() + "; " + lastOutput(e.Output) }

// Reason returns the error without the output.
func (e *ExitedError) Reason() string {
	if e.Cause == "" {
		return e.Exit.String()
	}
	return e.Exit.String() + ": " + e.Cause
}

// String returns a text for people: "exited with status 3 after 0.2 s".
func (e Exit) String() string {
	if e.Unknown {
		return "its end is not known, because its node was restarted, lost its process supervisor or was cut off"
	}
	after := ShortDuration(e.After)
	if e.OutOfMemory && e.Largest != "" {
		return fmt.Sprintf("%s after %s (largest consumer: %s)", OutOfMemory(0), after, e.Largest)
	}
	if e.OutOfMemory {
		return OutOfMemory(e.Memory) + " after " + after
	}
	if e.Signal != 0 {
		return fmt.Sprintf("killed by signal %d (%v) after %s", e.Signal, syscall.Signal(e.Signal), after)
	}
	return fmt.Sprintf("exited with status %d after %s", e.Code, after)
}

// ShortDuration rounds for people: 0.2 s, 12.3 s, 5m4s.
func ShortDuration(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return d.Round(time.Second).String()
}

// OutOfMemory describes the end of a process that ran out of memory. most is its limit in bytes; 0: the machine was short.
func OutOfMemory(most int64) string {
	if most == 0 {
		return "killed because the machine was out of memory,"
	}
	return fmt.Sprintf("killed because it needs more memory than the %d MiB that its memory limit allows,", most>>20)
}

func lastOutput(lines []string) string {
	if len(lines) == 0 {
		return "no output"
	}
	return "last output: " + strings.Join(lines, " | ")
}

// LostError says that the cluster has a record of a state, but the state is missing.
type LostError struct {
	Service string
	What    string // what is missing, and where
}

func (e *LostError) Error() string {
	return fmt.Sprintf("the state of %s is lost: %s; isonomia restore %[1]s restores the data from a snapshot", e.Service, e.What)
}

// NotExecutedError says that the program of a command is missing from its container, or cannot be executed.
type NotExecutedError struct {
	ExitCode int // as a shell would report it
	Err      error
}

func (e *NotExecutedError) Error() string { return e.Err.Error() }
