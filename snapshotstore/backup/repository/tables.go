package repository

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"runtime"
	"sync"

	"github.com/isonomia-mesh/isonomia/internal/bigtemp"
	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	// tableCacheBytes is the memory used for caching pack entries. The hash table over the entries gets the same amount.
	tableCacheBytes = 2 << 20
	entriesPerBlock = 32
)

// packTableStore holds the tables of contents of all known packs, mostly in temporary files. It is safe for concurrent use.
type packTableStore struct {
	mu      sync.Mutex
	entries *paged.File // the entries of all pack tables, in blocks that each belong to one pack
	hash    *paged.Hash // maps object ids to positions in entries
	blocks  []tableBlockOwner
	free    []uint32 // indexes of unused blocks
}

type packTableLocation struct {
	in     *packTableStore
	blocks []uint32
	length int
}

// tableBlockOwner names the pack table that a block belongs to, and the index of the block's first entry in that table.
type tableBlockOwner struct {
	table *packTableLocation
	first int
}

func newPackTableStore() *packTableStore {
	dir := bigtemp.Dir()
	return &packTableStore{entries: paged.NewFile(dir, tableCacheBytes), hash: paged.NewHash(dir, tableCacheBytes)}
}

// err returns an error if the temporary files have lost entries. The tables must then not be used to decide what to write or delete.
func (t *packTableStore) err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := cmp.Or(t.entries.Err(), t.hash.Err()); err != nil {
		return fmt.Errorf("the local list of the backup remote's contents is lost, and will be read from the remote again: %w", err)
	}
	return nil
}

// storeEntries saves a pack's entries. They are freed when the pack is garbage collected.
func (t *packTableStore) storeEntries(p *pack, entries []packEntry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.entries = &packTableLocation{in: t, length: len(entries)}
	var encoded [entrySize]byte
	for i, e := range entries {
		if i%entriesPerBlock == 0 {
			p.entries.blocks = append(p.entries.blocks, t.allocateBlock(tableBlockOwner{p.entries, i}))
		}
		copy(encoded[:], e.id[:])
		binary.LittleEndian.PutUint32(encoded[idSize:], e.end)
		position := p.entries.entryPosition(i)
		t.entries.WriteAt(encoded[:], int64(position)*int64(entrySize))
		t.hash.InsertLater(paged.NewPair(paged.KeyOf(e.id), position))
	}
	runtime.AddCleanup(p, t.freeTable, p.entries)
}

func (t *packTableStore) allocateBlock(owner tableBlockOwner) uint32 {
	if len(t.free) == 0 {
		t.blocks = append(t.blocks, owner)
		return uint32(len(t.blocks) - 1)
	}
	block := t.free[len(t.free)-1]
	t.free = t.free[:len(t.free)-1]
	t.blocks[block] = owner
	return block
}

func (t *packTableStore) freeTable(x *packTableLocation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range x.length {
		position := x.entryPosition(i)
		t.hash.Delete(paged.NewPair(paged.KeyOf(t.entryAt(position).id), position))
	}
	for _, block := range x.blocks {
		t.blocks[block] = tableBlockOwner{}
	}
	t.free = append(t.free, x.blocks...)
}

func (x *packTableLocation) entryPosition(i int) uint32 {
	return x.blocks[i/entriesPerBlock]*entriesPerBlock + uint32(i%entriesPerBlock)
}

func (t *packTableStore) entryAt(position uint32) packEntry {
	var encoded [entrySize]byte
	t.entries.ReadAt(encoded[:], int64(position)*int64(entrySize))
	return packEntry{tree.ID(encoded[:]), binary.LittleEndian.Uint32(encoded[idSize:])}
}

func (p *pack) entryAtIndex(i int) packEntry {
	t := p.entries.in
	t.mu.Lock()
	defer t.mu.Unlock()
	defer runtime.KeepAlive(p)
	return t.entryAt(p.entries.entryPosition(i))
}

// findObjectLocations returns the locations of an object ID within the given packs.
func (t *packTableStore) findObjectLocations(id tree.ID, among map[*packTableLocation]*pack) (found []objectLocation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for position := range t.hash.Positions(paged.KeyOf(id)) {
		owner := t.blocks[position/entriesPerBlock]
		if p := among[owner.table]; p != nil && t.entryAt(position).id == id {
			found = append(found, objectLocation{p, owner.first + int(position%entriesPerBlock)})
		}
	}
	return found
}

// objectSet is a set of object keys that spills to temporary files. Err reports whether those files have lost entries.
type objectSet struct{ *paged.Map }

func newObjectSet() objectSet { return objectSet{paged.NewMap(bigtemp.Dir())} }

func (s objectSet) add(k objectKey) bool { return s.Add(k.mapKey(), paged.Value{}) }

func (s objectSet) has(k objectKey) bool { return s.Has(k.mapKey()) }

// mapKey combines the ID and the kind into one ID. IDs are hashes, so this causes no collisions.
func (k objectKey) mapKey() paged.ID {
	k.id[0] ^= byte(k.kind)
	return k.id
}
