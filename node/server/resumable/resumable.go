// Package resumable lets one reader consume an upload that arrives in several HTTP requests, so that a client can resume after a broken connection.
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
	// Patience is how long an upload may receive no data before it is cancelled.
	Patience   = time.Hour
	maxUploads = 16
)

var (
	// ErrBroken means that the upload was interrupted. The client should ask how many bytes have arrived, and resume from there.
	ErrBroken = errors.New("the upload was interrupted")
	// ErrBusy means that too many uploads are in progress to begin another.
	ErrBusy = errors.New("too many uploads are under way")
)

// Consumer reads a whole upload, and returns the name of what it has stored.
type Consumer func(context.Context, io.Reader) (string, error)

// Uploads tracks the uploads in progress, at most one per target. The zero value is ready to use.
type Uploads struct {
	mu        sync.Mutex // guards byTarget and closed
	byTarget  map[string]*Upload
	closed    bool
	consumers sync.WaitGroup
}

// Upload is one upload in progress, whose bytes may arrive in several requests.
type Upload struct {
	source   string
	pipe     *io.PipeWriter
	cancel   context.CancelFunc
	idle     *time.Timer
	writing  sync.Mutex // held while bytes are passed to the consumer
	received atomic.Int64
	done     chan struct{} // closed when result and err are set
	result   string
	err      error
}

// Find returns the target's upload in progress if it is from the given source, and otherwise nil.
func (all *Uploads) Find(target, source string) *Upload {
	all.mu.Lock()
	defer all.mu.Unlock()
	if u := all.byTarget[target]; u != nil && u.source == source {
		return u
	}
	return nil
}

// Begin starts an upload, and cancels any earlier upload to the same target.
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

// Close cancels all uploads, and waits for their consumers.
func (all *Uploads) Close() {
	all.mu.Lock()
	all.closed = true
	for _, u := range all.byTarget {
		u.cancel()
	}
	all.mu.Unlock()
	all.consumers.Wait()
}

// Received returns how many bytes the consumer has read.
func (u *Upload) Received() int64 { return u.received.Load() }

// Finish passes on the rest of the upload, starting at offset, and returns the consumer's result. Calls may overlap, so a request that hangs on a
// dead connection blocks no other.
func (u *Upload) Finish(offset int64, rest io.Reader) (string, error) {
	if offset > u.Received() {
		return "", ErrBroken
	}
	if _, err := io.Copy(&offsetWriter{u, offset}, rest); err != nil && !errors.Is(err, errConsumerEnded) {
		return "", ErrBroken
	}
	u.pipe.Close()
	<-u.done
	return u.result, u.err
}

var errConsumerEnded = errors.New("the receiver of the upload has stopped reading")

// offsetWriter passes a request's bytes to the consumer, skipping those that another request has already delivered.
type offsetWriter struct {
	*Upload
	offset int64
}

func (a *offsetWriter) Write(b []byte) (int, error) {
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
