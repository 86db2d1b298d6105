package oci

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

// ErrUndecided means that the test could not show whether this machine can run containers.
var ErrUndecided = errors.New("the test of whether this node can run containers could not be finished")

// ErrRuntimeFails means that the runtime itself failed, so another runtime may work. In messages it follows the runtime's path.
var ErrRuntimeFails = errors.New("fails")

// isTransient reports whether the test failed because the machine is overloaded or faulty, which says nothing about the runtime. Only the text of
// a runtime's error tells that it ran out of disk space or memory.
func isTransient(err error) bool {
	said := strings.ToLower(err.Error())
	return feature.IsTransient(err) || errors.Is(err, unix.EROFS) || strings.Contains(said, unix.ENOSPC.Error()) || strings.Contains(said, unix.ENOMEM.Error())
}

// noRuntimeCacheTTL is how long a Choice without a runtime is cached. A successful one is cached until the installed runtimes change.
const noRuntimeCacheTTL = 30 * time.Second

// Choice is the result of trying the installed runtimes in turn.
type Choice struct {
	Runtime string // path of the first runtime that has run a test container, or ""
	Err     error  // why the runtimes that were tried before Runtime failed
}

type runtimeChooser struct {
	try func(runtime, dir string) error

	mu   sync.Mutex
	last *runtimeTrial
}

type runtimeTrial struct {
	programs string // the result of fingerprintPrograms for the runtimes that were tested
	done     chan struct{}
	choice   Choice // choice and ended are set before done is closed
	ended    time.Time
}

var defaultRuntimeChooser = runtimeChooser{try: testRuntime}

// Choose finds a runtime that works, by running a test container in dir. If ctx ends, the test continues for the next caller.
func Choose(ctx context.Context, dir string) Choice {
	runtimes, err := Installed()
	if err != nil {
		return Choice{Err: err}
	}
	return defaultRuntimeChooser.choose(ctx, runtimes, dir)
}

func (c *runtimeChooser) choose(ctx context.Context, runtimes []string, dir string) Choice {
	programs := fingerprintPrograms(runtimes)
	for {
		t := c.currentOrNewTrial(runtimes, programs, dir)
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

// currentOrNewTrial returns the runtime test that is running or whose result is still valid, or else starts a new test.
func (c *runtimeChooser) currentOrNewTrial(runtimes []string, programs, dir string) *runtimeTrial {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last != nil && !c.last.isOutdated(programs) {
		return c.last
	}
	t := &runtimeTrial{programs: programs, done: make(chan struct{})}
	c.last = t
	go func() {
		defer close(t.done)
		t.choice = c.tryEachRuntime(runtimes, dir)
		t.ended = time.Now()
	}()
	return t
}

func (t *runtimeTrial) isOutdated(programs string) bool {
	select {
	case <-t.done:
		retryDue := t.choice.Runtime == "" && time.Since(t.ended) >= noRuntimeCacheTTL
		return retryDue || t.programs != programs
	default:
		return false
	}
}

func (c *runtimeChooser) tryEachRuntime(runtimes []string, dir string) (choice Choice) {
	for _, runtime := range runtimes {
		err := c.try(runtime, dir)
		if err == nil {
			choice.Runtime = runtime
			break
		}
		if isTransient(err) && !errors.Is(err, ErrUndecided) {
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

// fingerprintPrograms returns a text that changes when one of the programs does.
func fingerprintPrograms(programs []string) string {
	var text []byte
	for _, path := range programs {
		var st unix.Stat_t
		_ = unix.Stat(path, &st) // the error is ignored, because the zero values of a removed program also change the fingerprint
		text = fmt.Appendln(text, path, st.Dev, st.Ino, st.Size, st.Ctim)
	}
	return string(text)
}
