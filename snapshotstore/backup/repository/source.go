package repository

import (
	"context"
	"io"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const parallelFetchBatches = 3

// Source returns a source of the objects in a scope. It may send nothing for a long time, so use it with FetchOptions.Patient. If a pack cannot be
// read, the stream ends with an error that names the pack.
func (r *Repository) Source(scope Scope) snapshotstore.Source {
	return r.objectSourceForScope(scope, func(error) {})
}

func (r *Repository) objectSourceForScope(scope Scope, failed func(error)) snapshotstore.Source {
	return Sender{Name: "remote", Send: func(ctx context.Context, w io.Writer, ids []snapshotstore.ID) error {
		return r.Send(ctx, w, scope, ids, func(err error) error {
			failed(err)
			return err
		})
	}}
}

// Send writes the objects to w as a stream of frames. It passes an error from the remote to the callback judge. If that returns nil, the objects that
// could not be read are reported as missing.
func (r *Repository) Send(ctx context.Context, w io.Writer, scope Scope, ids []snapshotstore.ID, judge func(error) error) error {
	return snapshotstore.WriteFrames(w, func(yield func(snapshotstore.Frame, error) bool) {
		open, sent := true, set[snapshotstore.ID]{}
		_, err := r.readObjectsByID(ctx, scope, ids, func(o object) error {
			if open = open && yield(snapshotstore.Frame{ID: o.id, Stored: o.stored}, nil); !open {
				return io.ErrClosedPipe
			}
			sent[o.id] = true
			return nil
		})
		if !open {
			return
		}
		if err != nil && ctx.Err() == nil {
			err = judge(err)
		}
		if err != nil {
			yield(snapshotstore.Frame{}, err)
			return
		}
		for _, id := range ids {
			if sent.add(id) && !yield(snapshotstore.Frame{ID: id}, nil) {
				return
			}
		}
	})
}

// Sender is a snapshotstore.Source whose stream of objects is written by a function. An error from that function ends the stream.
type Sender struct {
	Name string
	Send func(ctx context.Context, w io.Writer, ids []snapshotstore.ID) error
}

func (s Sender) String() string { return s.Name }

// Objects implements snapshotstore.Source.
func (s Sender) Objects(ctx context.Context, ids []snapshotstore.ID) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	out, in := io.Pipe()
	context.AfterFunc(ctx, func() { in.CloseWithError(ctx.Err()) })
	go func() {
		defer cancel()
		in.CloseWithError(s.Send(ctx, in, ids))
	}()
	return cancelingReader{out, cancel}, nil
}

type cancelingReader struct {
	io.Reader
	cancel context.CancelFunc
}

func (s cancelingReader) Close() error {
	s.cancel()
	return nil
}

// Fetch copies a file tree into a store that has its keys. It stops at the first failure, because the remote has already retried the request.
func (r *Repository) Fetch(ctx context.Context, store *snapshotstore.Store, scope Scope, root snapshotstore.ID, opts snapshotstore.FetchOptions) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	opts.Patient, opts.Authenticated = true, true
	err := store.Fetch(ctx, root, slices.Repeat([]snapshotstore.Source{r.objectSourceForScope(scope, fail)}, parallelFetchBatches), opts)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
