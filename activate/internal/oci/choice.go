package oci

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// ErrUndecided says that a trial has shown neither that containers run nor that they do not.
var ErrUndecided = errors.New("the test of whether this node can run containers could not be finished")

// ErrRuntimeFails says that all was ready for a runtime, so that another one may do better. It follows the runtime's path.
var ErrRuntimeFails = errors.New("fails")

// shortages are the errors of a machine that is busy or sick, and pass with that.
var shortages = []error{os.ErrDeadlineExceeded, unix.ENOSPC, unix.EDQUOT, unix.EIO, unix.EROFS, unix.ENOMEM, unix.EAGAIN, unix.EMFILE, unix.ENFILE}

// reportsShortage reports whether a runtime has run out of room or memory. It tells that only in words.
func reportsShortage(err error) bool {
	said := strings.ToLower(err.Error())
	return strings.Contains(said, unix.ENOSPC.Error()) || strings.Contains(said, unix.ENOMEM.Error())
}

// retryAfter is how long a Choice without a runtime holds. One with a runtime holds until the installed programs change.
const retryAfter = 30 * time.Second

// Choice is the result of trying the installed runtimes in turn.
type Choice struct {
	Runtime string // the path of the first that has run a container, or ""
	Err     error  // why those before it have not
}

// chooser runs one trial at a time, and remembers the last.
type chooser struct {
	try func(runtime, dir string) error

	mu   sync.Mutex
	last *trial
}

type trial struct {
	programs string // see identify
	done     chan struct{}
	choice   Choice // set before done is closed, as ended
	ended    time.Time
}

var machine = chooser{try: try}

// Choose finds a runtime that works. A trial has its files in dir, and goes on for the next caller when ctx ends.
func Choose(ctx context.Context, dir string) Choice {
	runtimes, err := Installed()
	if err != nil {
		return Choice{Err: err}
	}
	return machine.choose(ctx, runtimes, dir)
}

func (c *chooser) choose(ctx context.Context, runtimes []string, dir string) Choice {
	programs := identify(runtimes)
	for {
		t := c.current(runtimes, programs, dir)
		select {
		case <-ctx.Done():
			return Choice{Err: fmt.Errorf("%w: %w", ErrUndecided, ctx.Err())}
		case <-t.done:
		}
		if t.programs == programs {
			return t.choice
		}
	}
}

// current returns the trial that runs or still holds, or else begins one.
func (c *chooser) current(runtimes []string, programs, dir string) *trial {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last != nil && !c.last.isOutdated(programs) {
		return c.last
	}
	t := &trial{programs: programs, done: make(chan struct{})}
	c.last = t
	go func() {
		defer close(t.done)
		t.choice = c.tryEach(runtimes, dir)
		t.ended = time.Now()
	}()
	return t
}

func (t *trial) isOutdated(programs string) bool {
	select {
	case <-t.done:
		retryDue := t.choice.Runtime == "" && time.Since(t.ended) >= retryAfter
		return retryDue || t.programs != programs
	default:
		return false
	}
}

func (c *chooser) tryEach(runtimes []string, dir string) (choice Choice) {
	for _, runtime := range runtimes {
		err := c.try(runtime, dir)
		if err == nil {
			choice.Runtime = runtime
			break
		}
		isShortage := slices.ContainsFunc(shortages, func(shortage error) bool { return errors.Is(err, shortage) }) || reportsShortage(err)
		if isShortage && !errors.Is(err, ErrUndecided) {
			err = fmt.Errorf("%w: %w", ErrUndecided, err)
		}
		if !errors.Is(err, ErrRuntimeFails) {
			return Choice{Err: err}
		}
		if choice.Err != nil {
			err = fmt.Errorf("%w; %w", choice.Err, err)
		}
		choice.Err = err
	}
	return choice
}

// identify returns a text that changes when one of the programs does.
func identify(programs []string) string {
	var text []byte
	for _, path := range programs {
		var st unix.Stat_t
		_ = unix.Stat(path, &st) // one that has just gone differs too
		text = fmt.Appendln(text, path, st.Dev, st.Ino, st.Size, st.Ctim)
	}
	return string(text)
}
