package activate

import (
	"context"
	"time"
)

// Module activates the instances of one type. All methods are idempotent and safe for concurrent use, one instance at
// a time: callers never have two under way for the same one.
//
// The module of a type with state implements Stateful as well.
type Module interface {
	// Prepare reports whether the instance could be started once what it replaces is gone. It changes nothing.
	Prepare(ctx context.Context, in Instance) error

	// Start returns nil when the instance is ready and healthy. When it returns an error that is not that of ctx,
	// nothing of the instance runs any more. When ctx ends, it is left as it is: a later Start with the same attempt
	// goes on waiting where this one stopped.
	Start(ctx context.Context, in Instance) error

	// Stop returns nil when nothing of the instance is left, of no attempt.
	Stop(ctx context.Context, in Instance) error

	// Observe returns the running instances of this type on this node. It also returns those that ended and were
	// neither stopped nor started again. The order is that of instance ids and attempts.
	Observe(ctx context.Context) ([]Running, error)

	// Watch calls changed once at the start, and then whenever Observe would return something new, until ctx ends or
	// what it watches is gone. Changes in quick succession may be one call.
	Watch(ctx context.Context, changed func()) error
}

// Running is one start of an instance as its module sees it.
type Running struct {
	ID        string // the instance's
	Attempt   int
	PID       int // 0: it is no process
	StartedAt time.Time
	Age       time.Duration // since then, on a clock that does not jump
	Dropped   uint64        // lines of output that were not kept
	Exit      *Exit         // nil while it runs
	Ending    bool          // told to stop, or processes of it are left after its end
	Hung      bool          // it says so, or does not say any more that it lives, as it had begun to (Spec.Watchdog)
	// Start is the keeper's id of it, and Ports what it listens on, if it is floating.
	Start string
	Ports map[string]int
	// Armed: it does not run, and starts when somebody calls it.
	Armed bool
}

// Exit is how an instance ended.
type Exit struct {
	Code   int // exit status; -1 if a signal ended it
	Signal int // 0 unless one did
	At     time.Time
	After  time.Duration // since its start
	// Unleased: it was ended because its node's lease was over; no fault of its own.
	Unleased bool
	// OutOfMemory: a process of it was killed for want of memory. Memory is its limit in bytes; 0: as much as the machine has.
	OutOfMemory bool
	Memory      int64
}

// Status returns the exit code as a shell has it: for a signal, 128 and its number.
func (e Exit) Status() int {
	if e.Signal != 0 {
		return 128 + e.Signal
	}
	return e.Code
}
