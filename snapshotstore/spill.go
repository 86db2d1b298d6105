package snapshotstore

import (
	"context"
	"fmt"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const spillBatchBytes = 16 << 20

// Spill says how a Draft sends away the chunks that do not fit into the store. They are buffered in memory until they fill a batch (parcel), which is
// a snapshot with one file per chunk. The store serves a batch's chunks during Send, and the chunks after the last batch until Close.
type Spill struct {
	// Begins is called before each new chunk with the bytes that the Draft has stored so far, until it returns true. From then on, chunks are sent
	// away. That works only for an encrypted snapshot.
	Begins func(stored int64) (bool, error)
	// Send transfers one batch of chunks, and returns once the receiver has it.
	Send func(parcel ID) error
	// Sent, unless it is zero, is a snapshot that the receiver already has. Its chunks are not sent again, if this store has its metadata.
	Sent ID
}

// spillBatch buffers the chunks that did not fit into the store and have not been sent yet.
type spillBatch struct {
	Spill
	d    *Draft
	lent sync.Map // buffered objects in their stored form, by ID

	mu     sync.Mutex // guards the fields below; held during Send, so that the input streams wait
	sent   *paged.Map // the chunks that the receiver has; nil until spilling begins
	chunks []tree.Ref
	bytes  int
	failed error
}

// SpillTo makes the Draft send away the chunks that do not fit into the store. It must be called before any data is added.
func (d *Draft) SpillTo(ctx context.Context, to Spill) {
	p := &spillBatch{Spill: to, d: d}
	d.spill, d.objects.EmitChunk = p, func(plain []byte) (ID, error) { return p.storeOrSpillChunk(ctx, plain) }
	d.s.lenders.Store(p, nil)
}

func (p *spillBatch) storeOrSpillChunk(ctx context.Context, plain []byte) (ID, error) {
	id, packs := p.d.key.Name(plain), p.d.s.packs
	if packs.touch(id) {
		return id, nil
	}
	switch spills, known, err := p.decideChunkDestination(ctx, id); {
	case err != nil || known:
		return id, err
	case spills:
		return id, p.bufferChunk(tree.Ref{ID: id, Bytes: uint64(len(plain))}, p.encodeAndEncrypt(plain))
	}
	n, err := packs.putSealed(id, plain, KeyedNaming, p.d.sealer)
	p.d.stored.Add(uint64(n))
	return id, err
}

// decideChunkDestination reports whether a chunk must be sent away instead of stored, and whether the receiver already has it.
func (p *spillBatch) decideChunkDestination(ctx context.Context, id ID) (spills, known bool, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sent == nil && p.failed == nil {
		p.failed = p.startSpillingIfNeeded(ctx)
	}
	return p.sent != nil, p.sent != nil && p.sent.Has(id), p.failed
}

func (p *spillBatch) startSpillingIfNeeded(ctx context.Context) error {
	if due, err := p.Begins(int64(p.d.stored.Load())); err != nil || !due {
		return err
	}
	if p.d.sealer == nil {
		return ErrNoKey
	}
	p.sent = paged.NewMap(p.d.s.dir)
	_ = p.d.s.eachChunk(ctx, p.Sent, func(_ string, l tree.Leaf) error { // errors are ignored: without the metadata of the snapshot p.Sent, more chunks are sent
		p.sent.Add(l.ID, paged.Value{})
		return nil
	})
	return nil
}

func (p *spillBatch) encodeAndEncrypt(plain []byte) []byte {
	return p.d.sealer.seal(nil, p.d.s.packs.codec.encode(nil, plain, KeyedNaming))
}

func (p *spillBatch) bufferChunk(chunk tree.Ref, stored []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lent.Store(chunk.ID, stored)
	p.chunks = append(p.chunks, chunk)
	if p.bytes += len(stored); p.bytes >= spillBatchBytes && p.failed == nil {
		p.failed = p.sendBatch()
		p.lent.Clear()
		p.chunks, p.bytes = nil, 0
	}
	return p.failed
}

func (p *spillBatch) sendBatch() error {
	objects := tree.NewSnapshot(1, p.d.key, func(plain []byte) (ID, error) {
		id := p.d.key.Name(plain)
		p.lent.Store(id, p.encodeAndEncrypt(plain))
		return id, nil
	})
	dir := objects.Dir()
	for i, chunk := range p.chunks {
		if err := dir.Add(&tree.Entry{Kind: tree.File, Name: fmt.Sprintf("%08d", i), Size: chunk.Bytes, Refs: []tree.Ref{chunk}}, ID{}); err != nil {
			return err
		}
	}
	top, content, err := dir.Finish()
	if err != nil {
		return err
	}
	root, err := objects.Emit(objects.Root(&tree.Entry{Kind: tree.Dir, Dir: top}, content).Append(nil))
	if err != nil {
		return err
	}
	return p.Send(root)
}

func (p *spillBatch) readBufferedChunk(id ID, in *tree.Scratch) (stored, plain []byte, ok bool) {
	found, ok := p.lent.Load(id)
	if !ok {
		return nil, nil, false
	}
	stored = found.([]byte)
	plain, err := p.d.s.packs.verify(id, stored, in)
	return stored, plain, err == nil
}
