package activate

import (
	"context"
	"time"
)

// Module activates the instances of one type. All methods are idempotent. They are safe for concurrent use with
// different instances; callers never make concurrent calls for the same instance.
//
// The module of a type with state implements Stateful as well.
type Module interface {
	// Prepare returns an error if the instance could not start once the instances that it replaces are stopped. It changes nothing.
	Prepare(ctx context.Context, in Instance) error

	// Start returns nil when the instance is ready and healthy. After any error but that of ctx, nothing of the instance runs.
	// When ctx ends, the instance is left as it is: a later Start with the same attempt resumes the wait.
	Start(ctx context.Context, in Instance) error

	// Stop returns nil when nothing is left of any attempt of the instance.
	Stop(ctx context.Context, in Instance) error

	// Observe returns the running instances of this type on this node. It also returns those that ended and were
	// neither stopped nor started again. The order is that of instance ids and attempts.
	Observe(ctx context.Context) ([]Running, error)

	// Watch calls changed once at the start, and then whenever Observe would return something new. It returns when ctx
	// ends or the source of changes, such as the keeper, is gone. Several changes may cause only one call.
	Watch(ctx context.Context, changed func()) error
}

// Running is one start of an instance as its module sees it.
type Running struct {
	ID        string // the instance's
	Attempt   int
	PID       int // 0 if the instance is not a process
	StartedAt time.Time
	Age       time.Duration // since StartedAt, on a monotonic clock
	Exit      *Exit         // nil while it runs
	Ending    bool          // it was told to stop, or its main process has ended and others remain
	Hung      bool          // it sent WATCHDOG=trigger, or missed Spec.Watchdog
	// Start is the keeper's id of this start. Ports are its instance ports, if it is floating.
	Start string
	Ports map[string]int
	// Armed says that the instance does not run yet; the keeper starts it when a client connects.
	Armed bool
}

// Exit is how an instance ended.
type Exit struct {
	Code   int // exit status; -1 if a signal ended it
	Signal int // 0 unless a signal ended it
	At     time.Time
	After  time.Duration // since its start
	// Unleased says that the keeper ended the instance because the node's lease expired. This is not a failure of the instance.
	Unleased bool
	// OutOfMemory says that it has ended for lack of memory. Memory is its limit in bytes, if that was the cause.
	// Otherwise the machine was short, and Largest describes the largest consumer, if that is known.
	OutOfMemory bool
	Memory      int64
	Largest     string
	// Stopped says that it was told to end.
	Stopped bool
	// Unknown says that nobody has seen its end, because its machine or the keeper has ended too.
	Unknown bool
}

// Status returns the exit code as a shell reports it: for a signal, 128 plus its number.
func (e Exit) Status() int {
	if e.Signal != 0 {
		return 128 + e.Signal
	}
	return e.Code
}
