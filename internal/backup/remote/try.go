package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// throttleStep is the most bytes for which Options.Throttle is asked at once.
const throttleStep = 32 << 10

var errStalled = errors.New("no progress")

// try is one attempt at an operation. Its context ends if progress is not called for a while.
type try struct {
	ctx      context.Context
	up, down limit
	timeout  time.Duration
	watchdog *time.Timer
	waiting  atomic.Bool // for a limit
}

// runTry returns when the try's context ends even if op does not: nothing interrupts a call to a dead NFS server.
func runTry[T any](ctx context.Context, s *store, timeout time.Duration, op func(*try) (T, error)) (none T, _ error) {
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	tryCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &try{ctx: tryCtx, up: s.up, down: s.down, timeout: timeout}
	t.watchdog = time.AfterFunc(timeout, func() {
		if !t.waiting.Load() {
			cancel(errStalled)
		}
	})
	defer t.watchdog.Stop()

	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = op(t)
		done <- err
	}()
	select {
	case err := <-done:
		if tryCtx.Err() == nil { // else a listing may have ended early without an error
			return result, err
		}
	case <-tryCtx.Done():
	}
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	return none, fmt.Errorf("%w: %w for %v", ErrUnavailable, errStalled, timeout)
}

func (t *try) progress() { t.watchdog.Reset(t.timeout) }

// moved counts n bytes as progress, and waits for the limit. That wait is no stall.
func (t *try) moved(l limit, n int) error {
	t.waiting.Store(true)
	defer t.waiting.Store(false)
	defer t.progress()
	return l.wait(t.ctx, n)
}

// limit slows the transfers in one direction.
type limit struct {
	rate     *rate.Limiter                    // or nil
	throttle func(context.Context, int) error // or nil
	step     int                              // bytes to read at once: servers end a request that is silent for long
}

func newLimit(bytesPerSecond int64, throttle func(context.Context, int) error) limit {
	l := limit{throttle: throttle, step: math.MaxInt}
	if bytesPerSecond > 0 {
		l.step = int(max(1, bytesPerSecond/20)) // as the burst it covers the time by which a sleep may be late
		l.rate = rate.NewLimiter(rate.Limit(bytesPerSecond), l.step)
	}
	if throttle != nil {
		l.step = min(l.step, throttleStep)
	}
	return l
}

func (l limit) wait(ctx context.Context, n int) error {
	for rest := n; l.rate != nil && rest > 0 && ctx.Err() == nil; rest -= l.step {
		if delay := l.rate.ReserveN(time.Now(), min(rest, l.step)).Delay(); delay > 0 {
			wait.For(ctx, delay)
		}
	}
	if l.throttle != nil && n > 0 && ctx.Err() == nil {
		return l.throttle(ctx, n)
	}
	return ctx.Err()
}

// upload lends the data of a Put to its tries, which may outlive it.
type upload struct {
	size int64

	mu   sync.RWMutex
	data []byte // nil once Put has returned
}

func (u *upload) release() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.data = nil
}

func (u *upload) ReadAt(p []byte, offset int64) (int, error) {
	u.mu.RLock()
	defer u.mu.RUnlock()
	if u.data == nil {
		return 0, context.Canceled
	}
	return copy(p, u.data[offset:]), nil
}

func (u *upload) reader() io.Reader { return io.NewSectionReader(u, 0, u.size) }

// meteredReader passes what it reads through try.moved.
type meteredReader struct {
	source io.Reader
	try    *try
	limit  limit
}

func (r meteredReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p[:min(len(p), r.limit.step)])
	if ended := r.try.moved(r.limit, n); ended != nil {
		return 0, ended
	}
	return n, err
}

func (t *try) sending(u *upload) io.Reader { return meteredReader{u.reader(), t, t.up} }

// newBuffer makes room for a read whose size the remote has named.
func newBuffer(size int64) ([]byte, error) {
	if size > maxRead {
		return nil, fmt.Errorf("the remote reports a size of %d bytes, which is more than Isonomia reads in one request", size)
	}
	return make([]byte, max(size, 0)), nil
}
