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

const maxThrottleStepBytes = 32 << 10

var errStalled = errors.New("no progress")

// operationAttempt is one try at an operation on the backup remote. Its context is cancelled unless reportProgress is called within the timeout.
type operationAttempt struct {
	ctx      context.Context
	up, down rateLimit
	timeout  time.Duration
	watchdog *time.Timer
	waiting  atomic.Bool // the attempt is currently blocked by a rate limit
}

// runAttempt runs op in a goroutine, and returns when the attempt's context ends even if op hangs: a call to a dead NFS server cannot be interrupted.
func runAttempt[T any](ctx context.Context, s *retryingStore, timeout time.Duration, op func(*operationAttempt) (T, error)) (none T, _ error) {
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	tryCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &operationAttempt{ctx: tryCtx, up: s.up, down: s.down, timeout: timeout}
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
		if tryCtx.Err() == nil { // trust the result only if the attempt was not cancelled, because a listing may then end early without an error
			return result, err
		}
	case <-tryCtx.Done():
	}
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	return none, fmt.Errorf("%w: %w for %v", ErrUnavailable, errStalled, timeout)
}

func (t *operationAttempt) reportProgress() { t.watchdog.Reset(t.timeout) }

// countTransfer counts n bytes as progress, and waits for the rate limit. That wait does not count as a stall.
func (t *operationAttempt) countTransfer(l rateLimit, n int) error {
	t.waiting.Store(true)
	defer t.waiting.Store(false)
	defer t.reportProgress()
	return l.wait(t.ctx, n)
}

type rateLimit struct {
	rate     *rate.Limiter                    // the fixed rate limit in bytes per second, or nil if there is none
	throttle func(context.Context, int) error // an optional callback that blocks to slow down uploads; see Options.Throttle
	step     int                              // most bytes to read at once, because servers abort a request that is silent for long
}

func newRateLimit(bytesPerSecond int64, throttle func(context.Context, int) error) rateLimit {
	l := rateLimit{throttle: throttle, step: math.MaxInt}
	if bytesPerSecond > 0 {
		l.step = int(max(1, bytesPerSecond/20)) // the step, a twentieth of a second's bytes, is also the limiter's burst, which makes up for sleeps that end late
		l.rate = rate.NewLimiter(rate.Limit(bytesPerSecond), l.step)
	}
	if throttle != nil {
		l.step = min(l.step, maxThrottleStepBytes)
	}
	return l
}

func (l rateLimit) wait(ctx context.Context, n int) error {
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

// sharedUploadBuffer shares the data of a Put with its attempts, which may still be running after Put has returned.
type sharedUploadBuffer struct {
	size int64

	mu   sync.RWMutex
	data []byte // the data to upload; nil once Put has returned
}

func (u *sharedUploadBuffer) release() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.data = nil
}

func (u *sharedUploadBuffer) ReadAt(p []byte, offset int64) (int, error) {
	u.mu.RLock()
	defer u.mu.RUnlock()
	if u.data == nil {
		return 0, context.Canceled
	}
	return copy(p, u.data[offset:]), nil
}

func (u *sharedUploadBuffer) reader() io.Reader { return io.NewSectionReader(u, 0, u.size) }

type meteredReader struct {
	source  io.Reader
	attempt *operationAttempt
	limit   rateLimit
}

func (r meteredReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p[:min(len(p), r.limit.step)])
	if ended := r.attempt.countTransfer(r.limit, n); ended != nil {
		return 0, ended
	}
	return n, err
}

func (t *operationAttempt) uploadReader(u *sharedUploadBuffer) io.Reader {
	return meteredReader{u.reader(), t, t.up}
}

// newSizeLimitedBuffer allocates a buffer of a size that the remote has reported, and refuses implausibly large sizes.
func newSizeLimitedBuffer(size int64) ([]byte, error) {
	if size > maxReadBytes {
		return nil, fmt.Errorf("the remote reports a size of %d bytes, which is more than Isonomia reads in one request", size)
	}
	return make([]byte, max(size, 0)), nil
}
