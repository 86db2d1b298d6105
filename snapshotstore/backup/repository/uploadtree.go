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
	maxBatchObjects = 128
	maxBatchBytes   = 2 << 20
	parallelBatches = 3

	maxSourceFailures = 3
	sourceRetryDelay  = 200 * time.Millisecond
	sourceTimeout     = 30 * time.Second // how long a source may go without sending a byte
)

// treeUpload uploads one file tree. It walks all tree nodes, because a node on the remote does not prove that its children are there too. It reads
// only the chunks that the remote lacks.
type treeUpload struct {
	*Upload
	packsOfTree
	scope   Scope
	sources []snapshotstore.Source
	dropped sync.Map // errors of the sources that are no longer asked, by index in sources
}

func (u *Upload) uploadTree(ctx context.Context, scope Scope, root tree.ID, sources []snapshotstore.Source) (packsOfTree, error) {
	t := &treeUpload{Upload: u, packs: set[*pack]{}, scope: scope, sources: sources}
	group, ctx := errgroup.WithContext(ctx)
	batches := make(chan []childReference)
	for range parallelBatches {
		group.Go(func() error {
			var b objectBatch
			for chunks := range batches {
				if err := t.transferBatch(ctx, &b, chunks); err != nil {
					return err
				}
				u.addProgress(totalReferencedBytes(chunks), 0)
			}
			return nil
		})
	}
	group.Go(func() error {
		defer close(batches)
		return t.walkAndUploadTreeNodes(ctx, root, func(chunks []childReference) {
			select {
			case batches <- chunks:
			case <-ctx.Done():
			}
		})
	})
	if err := group.Wait(); err != nil {
		u.addProgress(0, u.done.Load()-u.total.Load())
		return packsOfTree{}, fmt.Errorf("upload tree %.12s: %w", root, err)
	}
	return t.packsOfTree, nil
}

// walkAndUploadTreeNodes uploads the tree's nodes, and passes the chunks that the remote lacks to send, in batches.
func (t *treeUpload) walkAndUploadTreeNodes(ctx context.Context, root tree.ID, send func([]childReference)) error {
	var b objectBatch
	var chunks []childReference
	seen := newObjectSet()
	for stack := []childReference{{objectKey: objectKey{nodeKind, root}}}; len(stack) > 0; {
		rest := max(0, len(stack)-maxBatchObjects)
		nodes := slices.Clone(stack[rest:])
		stack = stack[:rest]
		if err := t.transferBatch(ctx, &b, nodes); err != nil {
			return err
		}
		done := totalReferencedBytes(nodes)
		if nodes[0].id == root {
			t.bytes = totalReferencedBytes(b.objects[0].refs)
			done = t.bytes
			t.addProgress(0, t.bytes)
		}
		for _, node := range b.objects {
			for _, ref := range node.refs {
				if ref.kind == chunkKind && t.tryReuseObject(t.packsOfTree, t.scope, ref.objectKey) || !seen.add(ref.objectKey) {
					continue
				}
				if done -= ref.bytes; ref.kind == nodeKind {
					stack = append(stack, ref)
				} else if chunks = append(chunks, ref); len(chunks) == maxBatchObjects || totalReferencedBytes(chunks) >= maxBatchBytes {
					send(chunks)
					chunks = nil
				}
			}
		}
		t.addProgress(done, 0)
	}
	send(chunks)
	return ctx.Err()
}

// objectBatch collects verified objects of one kind for upload. Its memory is reused for the next batch.
type objectBatch struct {
	kind    objectKind
	ids     []tree.ID
	wanted  set[tree.ID]
	objects []object
	memory  []byte
}

func (b *objectBatch) reset(refs []childReference) {
	*b = objectBatch{wanted: set[tree.ID]{}, objects: b.objects[:0], memory: b.memory[:0]}
	for _, ref := range refs {
		b.kind, b.ids, b.wanted[ref.id] = ref.kind, append(b.ids, ref.id), true
	}
}

func (b *objectBatch) missingIDs() []tree.ID {
	return slices.DeleteFunc(slices.Clone(b.ids), func(id tree.ID) bool { return !b.wanted[id] })
}

func (b *objectBatch) addObject(o object) error {
	if cap(b.memory)-len(b.memory) < len(o.stored) { // allocate a new buffer; earlier objects keep pointing into the old one
		b.memory = make([]byte, 0, 2*cap(b.memory)+len(o.stored))
	}
	b.memory = append(b.memory, o.stored...)
	o.stored = b.memory[len(b.memory)-len(o.stored):]
	b.objects = append(b.objects, o)
	delete(b.wanted, o.id)
	return nil
}

// addVerifiedObject adds the object that read returns to the batch. For a tree node, it also extracts the references.
func (b *objectBatch) addVerifiedObject(id tree.ID, read func(tree.ID, *tree.Scratch) (stored, plain []byte, err error)) error {
	scratch := tree.NewScratch()
	defer scratch.Release()
	stored, plain, err := read(id, scratch)
	if err != nil {
		return err
	}
	o := object{objectKey: objectKey{b.kind, id}, stored: stored}
	if b.kind == nodeKind {
		if o.refs, err = childReferencesOfNode(plain); err != nil {
			return fmt.Errorf("object %s: %w", id, err)
		}
	}
	return b.addObject(o)
}

func childReferencesOfNode(plain []byte) (refs []childReference, err error) {
	node, err := tree.Decode(plain)
	if err != nil {
		return nil, err
	}
	if node.Totals.Bytes > maxReferencedBytes {
		return nil, tree.ErrTooManyBytes
	}
	for _, child := range node.Children() {
		kind := nodeKind
		if child.Kind == tree.Chunk {
			kind = chunkKind
		}
		if child.Kind != tree.Hole {
			refs = append(refs, childReference{objectKey{kind, child.ID}, int64(min(child.Bytes, maxReferencedBytes))})
		}
	}
	return refs, nil
}

// transferBatch reads the objects into b from the local store, then the sources, then the remote's own packs, and uploads them.
func (t *treeUpload) transferBatch(ctx context.Context, b *objectBatch, refs []childReference) error {
	b.reset(refs)
	var reasons []error
	if t.opts.Store != nil {
		for _, id := range b.ids {
			if err := b.addVerifiedObject(id, t.opts.Store.ReadObject); err != nil && !errors.Is(err, snapshotstore.ErrMissing) {
				reasons = []error{err}
			}
		}
		for i := range t.sources {
			reasons = append(reasons, t.fetchMissingFromSource(ctx, b, i))
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	var keys []objectKey
	for _, id := range b.missingIDs() {
		keys = append(keys, objectKey{b.kind, id})
	}
	lost, err := t.r.readObjects(ctx, t.view, t.scope, keys, b.addObject)
	if err != nil {
		return err
	}
	if haveChanged := t.opts.Partial && b.kind == chunkKind && errors.Join(reasons...) == nil; haveChanged {
		clear(lost)
	}
	for _, fault := range lost {
		return fmt.Errorf("no node has a good copy of the data to upload: %w", errors.Join(append(reasons, fault)...))
	}
	return t.packMissingObjects(ctx, t.packsOfTree, t.scope, b.objects...)
}

// fetchMissingFromSource requests a batch's missing objects from one source. A source that stalls, sends wrong objects or keeps failing is not asked again.
func (t *treeUpload) fetchMissingFromSource(ctx context.Context, b *objectBatch, i int) error {
	for failures := 0; len(b.wanted) > 0; {
		if why, dropped := t.dropped.Load(i); dropped {
			return why.(error)
		}
		before := len(b.wanted)
		err := t.requestFromSource(ctx, b, t.sources[i])
		if err == nil {
			break
		}
		if len(b.wanted) == before {
			failures++
		}
		_, wrong := errors.AsType[*snapshotstore.CorruptError](err)
		if wrong || failures == maxSourceFailures || errors.Is(err, snapshotstore.ErrStalled) || errors.Is(err, snapshotstore.ErrNoKey) {
			t.dropped.Store(i, &snapshotstore.SourceError{Source: t.sources[i].String(), Err: err})
		} else {
			wait.For(ctx, time.Duration(failures)*sourceRetryDelay)
		}
	}
	return nil
}

func (t *treeUpload) requestFromSource(ctx context.Context, b *objectBatch, src snapshotstore.Source) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(sourceTimeout, func() { cancel(snapshotstore.ErrStalled) })
	defer stall.Stop()
	frames, err := src.Objects(ctx, b.missingIDs())
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer frames.Close()
	defer context.AfterFunc(ctx, func() { frames.Close() })() // some streams ignore the cancellation of ctx
	answered := set[tree.ID]{}
	for f, err := range snapshotstore.ReadFrames(stallTimeoutReader{frames, stall}) {
		switch {
		case err != nil:
		case !b.wanted[f.ID] || !answered.add(f.ID):
			err = &snapshotstore.CorruptError{ID: f.ID, Reason: "the node that stores the snapshot sent this object twice, or although it was not requested"}
		case f.Stored != nil:
			err = b.addVerifiedObject(f.ID, func(id tree.ID, in *tree.Scratch) (stored, plain []byte, err error) {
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

// stallTimeoutReader restarts the stall timer at each read, so that every read may take sourceTimeout.
type stallTimeoutReader struct {
	io.Reader
	stall *time.Timer
}

func (r stallTimeoutReader) Read(p []byte) (int, error) {
	r.stall.Reset(sourceTimeout)
	return r.Reader.Read(p)
}
