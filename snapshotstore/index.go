package snapshotstore

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
)

// loc is where a stored object is.
type loc struct {
	pack    uint32
	offset  uint32 // of the stored bytes in the pack
	length  uint32
	touched uint32 // the tick at which the object was last put or found
	slot    slot
}

// slot is the position of an object in the index. It changes only when the object moves to another pack.
type slot uint32

// indexed is an object with its place.
type indexed struct {
	id ID
	loc
}

func (o indexed) entry() packEntry { return packEntry{o.id, o.offset, o.length} }

const (
	slotsPerPage = paged.PageSize / indexEntry
	tickSize     = 4
	hintCount    = 1 << 14
)

// indexMemory is the bytes that each of the index's three tables keeps in memory. They suffice for 100,000 objects.
const indexMemory = 4 << 20

// index finds objects. It is built when the store is opened, in temporary files. Its methods are safe for concurrent
// use; a caller that needs several of them to be one step holds the mutex of packs.
//
// A page of entries belongs to one pack, and has its objects in the order in which they were stored. Trees are mostly
// read in that order too, so one read from the disk serves many lookups.
type index struct {
	mu      sync.Mutex
	hash    *paged.Hash // gives slots
	entries *paged.File // by slot, as in the index of a pack. A length of 0 marks an unused one
	ticks   *paged.File // loc.touched by slot. They are apart because each use of an object changes its tick
	// hints has the slots of the neighbours of objects that were found lately. It spares a read of the hash table, whose pages have no order.
	hints []paged.Pair

	packs     map[uint32]*indexedPack
	packOf    []uint32 // by page of entries
	freePages []uint32
	objects   int
	stored    int64 // their bytes
}

// indexedPack is a pack that has objects in the index.
type indexedPack struct {
	pages   []uint32
	slots   int // used so far
	objects int
}

func newIndex(dir string, memory int) *index {
	x := &index{hash: paged.NewHash(dir, memory), entries: paged.NewFile(dir, memory), ticks: paged.NewFile(dir, memory/4),
		hints: make([]paged.Pair, hintCount), packs: map[uint32]*indexedPack{}}
	x.hash.Inserted = x.dropEarlierCopy
	return x
}

func (x *index) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hash.Close()
	x.entries.Close()
	x.ticks.Close()
}

// err reports that the disk has lost a part of the index. From then on, an object that is not found may yet be there.
func (x *index) err() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := cmp.Or(x.hash.Err(), x.entries.Err(), x.ticks.Err()); err != nil {
		return fmt.Errorf("the index of the node's store is lost; check the disk, and restart the agent to rebuild the index: %w", err)
	}
	return nil
}

func (x *index) lookup(id ID) (loc, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	at, found := x.find(id)
	if !found {
		return loc{}, false
	}
	return x.object(at).loc, true
}

// touch reports whether the index has an object, and records the tick of this use.
func (x *index) touch(id ID, tick uint32) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	at, found := x.find(id)
	if found && x.tick(at) < tick {
		x.setTick(at, tick)
	}
	return found
}

// set adds an object, or changes where it is. Its touched never becomes smaller.
func (x *index) set(o indexed) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if at, found := x.find(o.id); found {
		o.touched = max(o.touched, x.tick(at))
		x.drop(at)
	}
	x.hash.Insert(x.add(o))
}

// load is set for very many objects, and endLoad must follow. Of two copies, the one that was stored later counts.
func (x *index) load(o indexed) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hash.InsertLater(x.add(o))
}

func (x *index) endLoad() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hash.Flush()
}

func (x *index) dropEarlierCopy(p paged.Pair) {
	for position := range x.hash.Positions(p.Key()) {
		if position == p.Position() {
			continue
		}
		a, b := x.object(slot(position)), x.object(slot(p.Position()))
		if a.id == b.id && a.length > 0 {
			if cmp.Or(cmp.Compare(a.pack, b.pack), cmp.Compare(a.offset, b.offset)) > 0 {
				a = b
			}
			x.drop(a.slot)
			return
		}
	}
}

func (x *index) remove(id ID) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if at, found := x.find(id); found {
		x.drop(at)
	}
}

// inPack returns the objects of a pack, in the order of their offsets.
func (x *index) inPack(num uint32) (all []indexed) {
	x.mu.Lock()
	defer x.mu.Unlock()
	p := x.packs[num]
	for i := 0; p != nil && i < p.slots; i++ {
		if o := x.object(p.slot(i)); o.length > 0 {
			all = append(all, o)
		}
	}
	slices.SortFunc(all, func(a, b indexed) int { return cmp.Compare(a.offset, b.offset) })
	return all
}

// hasObjectsIn reports whether the index refers to a pack.
func (x *index) hasObjectsIn(num uint32) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.packs[num] != nil
}

func (x *index) totals() (objects int, stored int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.objects, x.stored
}

// The callers of the following methods hold the mutex.

func (p *indexedPack) slot(i int) slot {
	return slot(p.pages[i/slotsPerPage]*slotsPerPage) + slot(i%slotsPerPage)
}

func (at slot) page() uint32 { return uint32(at / slotsPerPage) }

func (at slot) entryIn(p paged.Page) []byte { return p[at%slotsPerPage*indexEntry:][:indexEntry] }

func (x *index) idAt(at slot) ID { return ID(at.entryIn(x.entries.Read(at.page()))) }

func (x *index) find(id ID) (slot, bool) {
	key := paged.KeyOf(id)
	if hint := x.hints[key%hintCount]; hint.Key() == key && x.holds(slot(hint.Position()), id) {
		return slot(hint.Position()), true
	}
	for position := range x.hash.Positions(key) {
		if at := slot(position); x.holds(at, id) {
			x.hintAtNeighbours(at)
			return at, true
		}
	}
	return 0, false
}

func (x *index) holds(at slot, id ID) bool { return x.idAt(at) == id && !id.IsZero() }

func (x *index) hintAtNeighbours(of slot) {
	if x.hash.IsInMemory() {
		return
	}
	page := x.entries.Read(of.page())
	for at := of - of%slotsPerPage; at.page() == of.page(); at++ {
		key := paged.KeyOf(ID(at.entryIn(page)))
		x.hints[key%hintCount] = paged.NewPair(key, uint32(at))
	}
}

func (x *index) object(at slot) indexed {
	entry := at.entryIn(x.entries.Read(at.page()))
	return indexed{ID(entry), loc{pack: x.packOf[at.page()], offset: binary.LittleEndian.Uint32(entry[32:]),
		length: binary.LittleEndian.Uint32(entry[36:]), touched: x.tick(at), slot: at}}
}

func (x *index) tick(at slot) uint32 {
	var tick [tickSize]byte
	x.ticks.ReadAt(tick[:], int64(at)*tickSize)
	return binary.LittleEndian.Uint32(tick[:])
}

func (x *index) setTick(at slot, tick uint32) {
	var encoded [tickSize]byte
	binary.LittleEndian.PutUint32(encoded[:], tick)
	x.ticks.WriteAt(encoded[:], int64(at)*tickSize)
}

// add gives an object the next slot of its pack. It returns what the hash table must get.
func (x *index) add(o indexed) paged.Pair {
	p := x.packs[o.pack]
	if p == nil {
		p = new(indexedPack)
		x.packs[o.pack] = p
	}
	if p.slots%slotsPerPage == 0 {
		p.pages = append(p.pages, x.pageFor(o.pack))
	}
	at := p.slot(p.slots)
	appendEntry(at.entryIn(x.entries.Change(at.page()))[:0], o.entry())
	x.setTick(at, o.touched)
	p.slots++
	p.objects++
	x.objects++
	x.stored += int64(o.length)
	return paged.NewPair(paged.KeyOf(o.id), uint32(at))
}

func (x *index) pageFor(pack uint32) uint32 {
	if len(x.freePages) == 0 {
		x.packOf = append(x.packOf, pack)
		return uint32(len(x.packOf) - 1)
	}
	page := x.freePages[len(x.freePages)-1]
	x.freePages = x.freePages[:len(x.freePages)-1]
	x.packOf[page] = pack
	return page
}

func (x *index) drop(at slot) {
	o := x.object(at)
	x.hash.Delete(paged.NewPair(paged.KeyOf(o.id), uint32(at)))
	clear(at.entryIn(x.entries.Change(at.page())))
	x.objects--
	x.stored -= int64(o.length)
	p := x.packs[o.pack]
	if p.objects--; p.objects == 0 {
		x.freePages = append(x.freePages, p.pages...)
		delete(x.packs, o.pack)
	}
}

// slotSet is a set of objects, with one bit for each slot of the index.
type slotSet []uint64

func (s *slotSet) add(at slot) {
	for len(*s) <= int(at/64) {
		*s = append(*s, 0)
	}
	(*s)[at/64] |= 1 << (at % 64)
}

func (s *slotSet) has(at slot) bool { return int(at/64) < len(*s) && (*s)[at/64]&(1<<(at%64)) != 0 }
