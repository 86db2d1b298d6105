package repository

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"runtime"
	"sync"

	"github.com/isonomia-mesh/isonomia/internal/bigtemp"
	"github.com/isonomia-mesh/isonomia/internal/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	// tablesMemory is the bytes of the entries, and as many of their hash table, that stay in memory.
	tablesMemory    = 2 << 20
	entriesPerBlock = 32
)

// tables has the entries of all known packs, mostly in temporary files. It is safe for concurrent use.
type tables struct {
	mu      sync.Mutex
	entries *paged.File // in blocks, each of which belongs to one table
	hash    *paged.Hash // gives positions in entries
	blocks  []blockOwner
	free    []uint32 // blocks
}

// table is the place of one pack's entries.
type table struct {
	in     *tables
	blocks []uint32
	length int
}

// blockOwner says which entries a block has.
type blockOwner struct {
	table *table
	first int
}

func newTables() *tables {
	dir := bigtemp.Dir()
	return &tables{entries: paged.NewFile(dir, tablesMemory), hash: paged.NewHash(dir, tablesMemory)}
}

// err reports that the disk has lost entries. Nothing may then be written or deleted because of what the tables say.
func (t *tables) err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := cmp.Or(t.entries.Err(), t.hash.Err()); err != nil {
		return fmt.Errorf("the local list of the backup remote's contents is lost, and will be read from the remote again: %w", err)
	}
	return nil
}

// store gives a pack its entries. They are removed when nothing refers to the pack any more.
func (t *tables) store(p *pack, entries []entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.entries = &table{in: t, length: len(entries)}
	var encoded [entrySize]byte
	for i, e := range entries {
		if i%entriesPerBlock == 0 {
			p.entries.blocks = append(p.entries.blocks, t.blockFor(blockOwner{p.entries, i}))
		}
		copy(encoded[:], e.id[:])
		binary.LittleEndian.PutUint32(encoded[idSize:], e.end)
		position := p.entries.position(i)
		t.entries.WriteAt(encoded[:], int64(position)*int64(entrySize))
		t.hash.InsertLater(paged.NewPair(paged.KeyOf(e.id), position))
	}
	runtime.AddCleanup(p, t.remove, p.entries)
}

func (t *tables) blockFor(owner blockOwner) uint32 {
	if len(t.free) == 0 {
		t.blocks = append(t.blocks, owner)
		return uint32(len(t.blocks) - 1)
	}
	block := t.free[len(t.free)-1]
	t.free = t.free[:len(t.free)-1]
	t.blocks[block] = owner
	return block
}

func (t *tables) remove(x *table) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range x.length {
		position := x.position(i)
		t.hash.Delete(paged.NewPair(paged.KeyOf(t.at(position).id), position))
	}
	for _, block := range x.blocks {
		t.blocks[block] = blockOwner{}
	}
	t.free = append(t.free, x.blocks...)
}

func (x *table) position(i int) uint32 {
	return x.blocks[i/entriesPerBlock]*entriesPerBlock + uint32(i%entriesPerBlock)
}

func (t *tables) at(position uint32) entry {
	var encoded [entrySize]byte
	t.entries.ReadAt(encoded[:], int64(position)*int64(entrySize))
	return entry{tree.ID(encoded[:]), binary.LittleEndian.Uint32(encoded[idSize:])}
}

// entry returns one of a pack's entries.
func (p *pack) entry(i int) entry {
	t := p.entries.in
	t.mu.Lock()
	defer t.mu.Unlock()
	defer runtime.KeepAlive(p)
	return t.at(p.entries.position(i))
}

// find returns the entries with an ID in some packs.
func (t *tables) find(id tree.ID, among map[*table]*pack) (found []location) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for position := range t.hash.Positions(paged.KeyOf(id)) {
		owner := t.blocks[position/entriesPerBlock]
		if p := among[owner.table]; p != nil && t.at(position).id == id {
			found = append(found, location{p, owner.first + int(position%entriesPerBlock)})
		}
	}
	return found
}

// objectSet is a set of objects that need not fit into memory. If the disk loses a part of it, Err says so.
type objectSet struct{ *paged.Map }

func newObjectSet() objectSet { return objectSet{paged.NewMap(bigtemp.Dir())} }

// add reports whether k is new.
func (s objectSet) add(k key) bool { return s.Add(k.flat(), paged.Value{}) }

func (s objectSet) has(k key) bool { return s.Has(k.flat()) }

// flat returns the ID with the kind mixed in. IDs are hashes, so that makes no two keys equal.
func (k key) flat() paged.ID {
	k.id[0] ^= byte(k.kind)
	return k.id
}
