package snapshotstore

import (
	"context"
	"fmt"
	"sync"

	"github.com/isonomia-mesh/isonomia/internal/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// parcelBytes bounds the memory of a Draft that spills.
const parcelBytes = 16 << 20

// Spill says what a Draft does with the chunks that have no room in the store. They wait in memory until they fill a parcel, which
// is a snapshot with a file for each. The store lends a parcel during Send, and the chunks after the last one until Close.
type Spill struct {
	// Begins is asked before each chunk that the store lacks, until it says yes. It gets the bytes that the Draft has stored.
	// Only an encrypted snapshot can spill.
	Begins func(stored int64) (bool, error)
	// Send returns once the receiver has a parcel.
	Send func(parcel ID) error
	// Sent, unless it is zero, is a snapshot that the receiver has. The chunks that its outline names here are left out.
	Sent ID
}

// parcel has the chunks that have spilled and are not sent yet.
type parcel struct {
	Spill
	d    *Draft
	lent sync.Map // objects as they would be stored, by ID

	mu     sync.Mutex // guards what follows; held during Send, so that the streams wait
	sent   *paged.Map // nil until the spill begins
	chunks []tree.Ref
	bytes  int
	failed error
}

// SpillTo must be called before the first step, if at all.
func (d *Draft) SpillTo(ctx context.Context, to Spill) {
	p := &parcel{Spill: to, d: d}
	d.parcel, d.objects.EmitChunk = p, func(plain []byte) (ID, error) { return p.take(ctx, plain) }
	d.s.lenders.Store(p, nil)
}

func (p *parcel) take(ctx context.Context, plain []byte) (ID, error) {
	id, packs := p.d.key.Name(plain), p.d.s.packs
	if packs.touch(id) {
		return id, nil
	}
	switch spills, known, err := p.route(ctx, id); {
	case err != nil || known:
		return id, err
	case spills:
		return id, p.add(tree.Ref{ID: id, Totals: Totals{Bytes: uint64(len(plain))}}, p.seal(plain))
	}
	n, err := packs.putSealed(id, plain, KeyedNaming, p.d.by)
	p.d.stored.Add(uint64(n))
	return id, err
}

// route reports whether a chunk spills, and whether the receiver has it already.
func (p *parcel) route(ctx context.Context, id ID) (spills, known bool, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sent == nil && p.failed == nil {
		p.failed = p.beginIfDue(ctx)
	}
	return p.sent != nil, p.sent != nil && p.sent.Has(id), p.failed
}

func (p *parcel) beginIfDue(ctx context.Context) error {
	if due, err := p.Begins(int64(p.d.stored.Load())); err != nil || !due {
		return err
	}
	if p.d.by == nil {
		return ErrNoKey
	}
	p.sent = paged.NewMap(p.d.s.dir)
	_ = p.d.s.eachChunk(ctx, p.Sent, func(_ string, l tree.Leaf) error { // without its outline, more is sent
		p.sent.Add(l.ID, paged.Value{})
		return nil
	})
	return nil
}

func (p *parcel) seal(plain []byte) []byte {
	return p.d.by.seal(nil, p.d.s.packs.codec.encode(nil, plain, KeyedNaming))
}

func (p *parcel) add(chunk tree.Ref, stored []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lent.Store(chunk.ID, stored)
	p.chunks = append(p.chunks, chunk)
	if p.bytes += len(stored); p.bytes >= parcelBytes && p.failed == nil {
		p.failed = p.send()
		p.lent.Clear()
		p.chunks, p.bytes = nil, 0
	}
	return p.failed
}

func (p *parcel) send() error {
	objects := tree.NewSnapshot(1, p.d.key, func(plain []byte) (ID, error) {
		id := p.d.key.Name(plain)
		p.lent.Store(id, p.seal(plain))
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

func (p *parcel) lend(id ID, in *tree.Scratch) (stored, plain []byte, ok bool) {
	found, ok := p.lent.Load(id)
	if !ok {
		return nil, nil, false
	}
	stored = found.([]byte)
	plain, err := p.d.s.packs.verify(id, stored, in)
	return stored, plain, err == nil
}
