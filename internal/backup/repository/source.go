package repository

import (
	"context"
	"io"
	"iter"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// fetchLanes is how many batches one Fetch reads and verifies at a time.
const fetchLanes = 3

// Source provides the objects of a scope. It may be silent for long, so use it with FetchOptions.Patient. If a pack
// fails, the stream ends with an error that names the pack.
func (r *Repository) Source(scope Scope) snapshotstore.Source {
	return source{r, scope, func(error) {}}
}

type source struct {
	r      *Repository
	scope  Scope
	failed func(error)
}

func (source) String() string { return "remote" }

func (s source) Objects(ctx context.Context, ids []snapshotstore.ID) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	out, in := io.Pipe()
	context.AfterFunc(ctx, func() { in.CloseWithError(ctx.Err()) })
	go func() {
		defer cancel()
		in.CloseWithError(snapshotstore.WriteFrames(in, s.frames(ctx, ids)))
	}()
	return stream{out, cancel}, nil
}

func (s source) frames(ctx context.Context, ids []snapshotstore.ID) iter.Seq2[snapshotstore.Frame, error] {
	return func(yield func(snapshotstore.Frame, error) bool) {
		open := true
		absent, err := s.r.readByID(ctx, s.scope, ids, func(o object) error {
			if open = open && yield(snapshotstore.Frame{ID: o.id, Stored: o.stored}, nil); !open {
				return io.ErrClosedPipe
			}
			return nil
		})
		if err != nil && open {
			if ctx.Err() == nil {
				s.failed(err)
			}
			yield(snapshotstore.Frame{}, err)
			return
		}
		for _, id := range absent {
			open = open && yield(snapshotstore.Frame{ID: id}, nil)
		}
	}
}

// stream ends the requests behind it when it is closed.
type stream struct {
	io.Reader
	cancel context.CancelFunc
}

func (s stream) Close() error {
	s.cancel()
	return nil
}

// Fetch copies a tree into a store that has its keys. It ends at the first failure, which has been retried already.
func (r *Repository) Fetch(ctx context.Context, store *snapshotstore.Store, scope Scope, root snapshotstore.ID, opts snapshotstore.FetchOptions) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	opts.Patient, opts.Authenticated = true, true
	err := store.Fetch(ctx, root, slices.Repeat([]snapshotstore.Source{source{r, scope, fail}}, fetchLanes), opts)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
