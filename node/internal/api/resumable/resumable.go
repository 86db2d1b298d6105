// Package resumable lets the reader of an upload outlast the requests that bring its bytes.
package resumable

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Patience is how long an upload waits for its next byte.
	Patience   = time.Hour
	maxUploads = 16
)

var (
	// ErrBroken means that the client should ask how far the upload is, and go on from there.
	ErrBroken = errors.New("the upload was interrupted")
	// ErrBusy means that no further upload can begin.
	ErrBusy = errors.New("too many uploads are under way")
)

// Consumer reads a whole upload, and returns the name of its result.
type Consumer func(context.Context, io.Reader) (string, error)

// Uploads has at most one upload for each target. The zero value is ready.
type Uploads struct {
	mu        sync.Mutex // guards byTarget and closed
	byTarget  map[string]*Upload
	closed    bool
	consumers sync.WaitGroup
}

// Upload is one stream of bytes.
type Upload struct {
	source   string
	pipe     *io.PipeWriter
	cancel   context.CancelFunc
	idle     *time.Timer
	writing  sync.Mutex // held while received grows
	received atomic.Int64
	done     chan struct{} // closed when result and err are set
	result   string
	err      error
}

// Find returns the upload of a source that is under way, or nil.
func (all *Uploads) Find(target, source string) *Upload {
	all.mu.Lock()
	defer all.mu.Unlock()
	if u := all.byTarget[target]; u != nil && u.source == source {
		return u
	}
	return nil
}

// Begin starts an upload in place of the target's earlier one.
func (all *Uploads) Begin(target, source string, consume Consumer) error {
	all.mu.Lock()
	defer all.mu.Unlock()
	switch earlier := all.byTarget[target]; {
	case all.closed:
		return ErrBroken
	case earlier != nil:
		earlier.cancel()
	case len(all.byTarget) >= maxUploads:
		return ErrBusy
	case all.byTarget == nil:
		all.byTarget = map[string]*Upload{}
	}
	ctx, cancel := context.WithCancel(context.Background())
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { r.Close() })
	u := &Upload{source: source, pipe: w, cancel: cancel, idle: time.AfterFunc(Patience, cancel), done: make(chan struct{})}
	all.byTarget[target] = u
	all.consumers.Go(func() {
		defer cancel()
		defer close(u.done)
		if u.result, u.err = consume(ctx, r); u.err != nil && ctx.Err() != nil {
			u.err = ErrBroken
		}
		u.idle.Stop()
		all.mu.Lock()
		defer all.mu.Unlock()
		if all.byTarget[target] == u {
			delete(all.byTarget, target)
		}
	})
	return nil
}

// Close ends all uploads, and waits for their consumers.
func (all *Uploads) Close() {
	all.mu.Lock()
	all.closed = true
	for _, u := range all.byTarget {
		u.cancel()
	}
	all.mu.Unlock()
	all.consumers.Wait()
}

// Received returns how many bytes the consumer has taken.
func (u *Upload) Received() int64 { return u.received.Load() }

// Finish takes the stream from an offset to its end, and returns the consumer's result. Requests may overlap: one on a dead
// connection keeps no other out.
func (u *Upload) Finish(offset int64, rest io.Reader) (string, error) {
	if offset > u.Received() {
		return "", ErrBroken
	}
	if _, err := io.Copy(&appender{u, offset}, rest); err != nil && !errors.Is(err, errConsumerEnded) {
		return "", ErrBroken
	}
	u.pipe.Close()
	<-u.done
	return u.result, u.err
}

var errConsumerEnded = errors.New("the receiver of the upload has stopped reading")

// appender passes on those bytes of a request that no other has brought.
type appender struct {
	*Upload
	offset int64
}

func (a *appender) Write(b []byte) (int, error) {
	a.writing.Lock()
	defer a.writing.Unlock()
	if known := a.Received() - a.offset; known < int64(len(b)) {
		n, err := a.pipe.Write(b[known:])
		if a.received.Add(int64(n)); err != nil {
			return 0, errConsumerEnded
		}
		a.idle.Reset(Patience)
	}
	a.offset += int64(len(b))
	return len(b), nil
}
