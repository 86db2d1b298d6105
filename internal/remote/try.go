package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

var errStalled = errors.New("no progress")

// try is one attempt at an operation. Its context ends if progress is not called for a while.
type try struct {
	ctx      context.Context
	up, down *rate.Limiter
	timeout  time.Duration
	watchdog *time.Timer
}

// runTry returns when the try's context ends even if op does not: nothing interrupts a call to a dead NFS server.
func runTry[T any](ctx context.Context, s *store, timeout time.Duration, op func(*try) (T, error)) (none T, _ error) {
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	tryCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &try{ctx: tryCtx, up: s.up, down: s.down, timeout: timeout}
	t.watchdog = time.AfterFunc(timeout, func() { cancel(errStalled) })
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

// moved counts n bytes as progress, and waits for the rate limit. That wait is no stall.
func (t *try) moved(limit *rate.Limiter, n int) error {
	for ; limit != nil && n > 0 && t.ctx.Err() == nil; n -= limit.Burst() {
		if delay := limit.ReserveN(time.Now(), min(n, limit.Burst())).Delay(); delay > 0 {
			t.watchdog.Reset(delay + t.timeout)
			wait.For(t.ctx, delay)
		}
	}
	t.progress()
	return t.ctx.Err()
}

// newLimiter returns nil for no limit. Its burst covers the time by which a sleep may be late.
func newLimiter(bytesPerSecond int64) *rate.Limiter {
	if bytesPerSecond <= 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(bytesPerSecond), int(max(1, bytesPerSecond/20)))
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
	limit  *rate.Limiter
}

func (r meteredReader) Read(p []byte) (int, error) {
	if r.limit != nil {
		p = p[:min(len(p), r.limit.Burst())] // servers end a request that is silent for long
	}
	n, err := r.source.Read(p)
	if ended := r.try.moved(r.limit, n); ended != nil {
		return 0, ended
	}
	return n, err
}

func (t *try) sending(u *upload) io.Reader { return meteredReader{u.reader(), t, t.up} }

// newBuffer makes room for a read whose size the remote has named.
func newBuffer(size int64) ([]byte, error) {
	if size > maxRead {
		return nil, fmt.Errorf("%d bytes are too many to read at once", size)
	}
	return make([]byte, max(size, 0)), nil
}
