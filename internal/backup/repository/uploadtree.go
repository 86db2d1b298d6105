package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	batchObjects    = 128
	batchBytes      = 2 << 20
	parallelBatches = 3

	sourceTries   = 3
	sourcePause   = 200 * time.Millisecond
	sourceTimeout = 30 * time.Second // without a byte
)

// treeUpload walks all nodes of a tree, because a node on the remote does not prove that its children are. It reads
// only the chunks that the remote lacks.
type treeUpload struct {
	*Upload
	closure
	scope   Scope
	sources []snapshotstore.Source
	dropped sync.Map // why, by the source's position
}

func (u *Upload) uploadTree(ctx context.Context, scope Scope, root tree.ID, sources []snapshotstore.Source) (closure, error) {
	t := &treeUpload{Upload: u, closure: closure{packs: set[*pack]{}}, scope: scope, sources: sources}
	group, ctx := errgroup.WithContext(ctx)
	batches := make(chan []reference)
	for range parallelBatches {
		group.Go(func() error {
			var b batch
			for chunks := range batches {
				if err := t.transfer(ctx, &b, chunks); err != nil {
					return err
				}
				u.advance(bytesOf(chunks), 0)
			}
			return nil
		})
	}
	group.Go(func() error {
		defer close(batches)
		return t.walk(ctx, root, func(chunks []reference) {
			select {
			case batches <- chunks:
			case <-ctx.Done():
			}
		})
	})
	if err := group.Wait(); err != nil {
		u.advance(0, u.done.Load()-u.total.Load())
		return closure{}, fmt.Errorf("upload tree %.12s: %w", root, err)
	}
	return t.closure, nil
}

// walk stores the nodes, and sends batches of the chunks that the remote lacks.
func (t *treeUpload) walk(ctx context.Context, root tree.ID, send func([]reference)) error {
	var b batch
	var chunks []reference
	seen := newObjectSet()
	for stack := []reference{{key: key{nodeKind, root}}}; len(stack) > 0; {
		rest := max(0, len(stack)-batchObjects)
		nodes := slices.Clone(stack[rest:])
		stack = stack[:rest]
		if err := t.transfer(ctx, &b, nodes); err != nil {
			return err
		}
		done := bytesOf(nodes)
		if nodes[0].id == root {
			t.bytes = bytesOf(b.objects[0].refs)
			done = t.bytes
			t.advance(0, t.bytes)
		}
		for _, node := range b.objects {
			for _, ref := range node.refs {
				if ref.kind == chunkKind && t.reuse(t.closure, t.scope, ref.key) || !seen.add(ref.key) {
					continue
				}
				if done -= ref.bytes; ref.kind == nodeKind {
					stack = append(stack, ref)
				} else if chunks = append(chunks, ref); len(chunks) == batchObjects || bytesOf(chunks) >= batchBytes {
					send(chunks)
					chunks = nil
				}
			}
		}
		t.advance(done, 0)
	}
	send(chunks)
	return ctx.Err()
}

// batch collects verified objects of one kind. Its memory is used again for the next.
type batch struct {
	kind    objectKind
	ids     []tree.ID
	wanted  set[tree.ID]
	objects []object
	memory  []byte
}

func (b *batch) reset(refs []reference) {
	*b = batch{wanted: set[tree.ID]{}, objects: b.objects[:0], memory: b.memory[:0]}
	for _, ref := range refs {
		b.kind, b.ids, b.wanted[ref.id] = ref.kind, append(b.ids, ref.id), true
	}
}

func (b *batch) lacking() []tree.ID {
	return slices.DeleteFunc(slices.Clone(b.ids), func(id tree.ID) bool { return !b.wanted[id] })
}

func (b *batch) take(o object) error {
	if cap(b.memory)-len(b.memory) < len(o.stored) { // the earlier objects stay where they are
		b.memory = make([]byte, 0, 2*cap(b.memory)+len(o.stored))
	}
	b.memory = append(b.memory, o.stored...)
	o.stored = b.memory[len(b.memory)-len(o.stored):]
	b.objects = append(b.objects, o)
	delete(b.wanted, o.id)
	return nil
}

// takeVerified takes the object that read returns, and finds its references.
func (b *batch) takeVerified(id tree.ID, read func(tree.ID, *tree.Scratch) (stored, plain []byte, err error)) error {
	scratch := tree.NewScratch()
	defer scratch.Release()
	stored, plain, err := read(id, scratch)
	if err != nil {
		return err
	}
	o := object{key: key{b.kind, id}, stored: stored}
	if b.kind == nodeKind {
		if o.refs, err = referencesOf(plain); err != nil {
			return fmt.Errorf("object %s: %w", id, err)
		}
	}
	return b.take(o)
}

func referencesOf(plain []byte) (refs []reference, err error) {
	node, err := tree.Decode(plain)
	if err != nil {
		return nil, err
	}
	if node.Totals.Bytes > maxReferenced {
		return nil, tree.ErrTooManyBytes
	}
	for _, child := range node.Children() {
		kind := nodeKind
		if child.Kind == tree.Chunk {
			kind = chunkKind
		}
		if child.Kind != tree.Hole {
			refs = append(refs, reference{key{kind, child.ID}, int64(min(child.Bytes, maxReferenced))})
		}
	}
	return refs, nil
}

// transfer fills b from the local store, the sources, and last the remote itself, and stores it.
func (t *treeUpload) transfer(ctx context.Context, b *batch, refs []reference) error {
	b.reset(refs)
	var reasons []error
	if t.opts.Store != nil {
		for _, id := range b.ids {
			if err := b.takeVerified(id, t.opts.Store.ReadObject); err != nil && !errors.Is(err, snapshotstore.ErrMissing) {
				reasons = []error{err}
			}
		}
		for i := range t.sources {
			reasons = append(reasons, t.askSource(ctx, b, i))
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	var keys []key
	for _, id := range b.lacking() {
		keys = append(keys, key{b.kind, id})
	}
	lost, err := t.r.read(ctx, t.view, t.scope, keys, b.take)
	if err != nil {
		return err
	}
	if haveChanged := t.opts.Partial && b.kind == chunkKind && errors.Join(reasons...) == nil; haveChanged {
		clear(lost)
	}
	for _, fault := range lost {
		return fmt.Errorf("no node has a good copy of the data to upload: %w", errors.Join(append(reasons, fault)...))
	}
	return t.store(ctx, t.closure, t.scope, b.objects...)
}

// askSource drops a source for the rest of the tree if it is silent, sends wrong objects, or keeps failing.
func (t *treeUpload) askSource(ctx context.Context, b *batch, i int) error {
	for failures := 0; len(b.wanted) > 0; {
		if why, dropped := t.dropped.Load(i); dropped {
			return why.(error)
		}
		before := len(b.wanted)
		err := t.request(ctx, b, t.sources[i])
		if err == nil {
			break
		}
		if len(b.wanted) == before {
			failures++
		}
		_, wrong := errors.AsType[*snapshotstore.CorruptError](err)
		if wrong || failures == sourceTries || errors.Is(err, snapshotstore.ErrStalled) || errors.Is(err, snapshotstore.ErrNoKey) {
			t.dropped.Store(i, &snapshotstore.SourceError{Source: t.sources[i].String(), Err: err})
		} else {
			wait.For(ctx, time.Duration(failures)*sourcePause)
		}
	}
	return nil
}

func (t *treeUpload) request(ctx context.Context, b *batch, src snapshotstore.Source) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(sourceTimeout, func() { cancel(snapshotstore.ErrStalled) })
	defer stall.Stop()
	frames, err := src.Objects(ctx, b.lacking())
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer frames.Close()
	defer context.AfterFunc(ctx, func() { frames.Close() })() // some streams do not end with ctx
	answered := set[tree.ID]{}
	for f, err := range snapshotstore.ReadFrames(watchedReader{frames, stall}) {
		switch {
		case err != nil:
		case !b.wanted[f.ID] || !answered.add(f.ID):
			err = &snapshotstore.CorruptError{ID: f.ID, Reason: "the node that stores the snapshot sent this object twice, or although it was not requested"}
		case f.Stored != nil:
			err = b.takeVerified(f.ID, func(id tree.ID, in *tree.Scratch) (stored, plain []byte, err error) {
				plain, err = t.opts.Store.VerifyObject(id, f.Stored, in)
				return f.Stored, plain, err
			})
		}
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

// watchedReader gives each read sourceTimeout.
type watchedReader struct {
	io.Reader
	stall *time.Timer
}

func (r watchedReader) Read(p []byte) (int, error) {
	r.stall.Reset(sourceTimeout)
	return r.Reader.Read(p)
}
