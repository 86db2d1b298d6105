package paged

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"iter"
	"slices"
	"sort"
)

// ID is the 32-byte hash that identifies a stored object.
type ID = [32]byte

// Key is a short hash of an ID. Different IDs may have the same Key.
type Key uint32

// hashSeed is random, so that nobody can choose IDs that all fall into one page.
var hashSeed = maphash.MakeSeed()

// KeyOf returns the Key of an ID. It differs from process to process.
func KeyOf(id ID) Key { return Key(maphash.Bytes(hashSeed, id[:])) }

// Hash maps each Key to the positions at which the caller stores its records. A lookup reads one page. It is not safe for concurrent use.
//
// This is extendible hashing: the first bits of a Key choose a page, and a full page is split by the next bit.
type Hash struct {
	*File
	bits        uint8    // number of leading bits of a Key that choose its page
	directory   []uint32 // page numbers, indexed by the leading bits of a Key
	pages       uint32
	queuedPairs []Pair
	// Inserted, if set, is called for each pair from InsertLater once that pair is in the Hash. The callback may use the Hash.
	Inserted func(Pair)
}

// NewHash returns an empty Hash that keeps up to memory bytes in memory, and the rest in a temporary file in dir.
func NewHash(dir string, memory int) *Hash {
	return &Hash{File: NewFile(dir, memory), directory: []uint32{0}, pages: 1}
}

// hashBucket is a page of a Hash: 2 bytes for the number of pairs, 1 for how many leading bits their keys share, and the sorted pairs from byte 8.
type hashBucket struct{ Page }

const (
	pairSize       = 8
	pairsPerBucket = PageSize/pairSize - 1
)

// Pair is a Key with a position. Pairs sort by their keys.
type Pair uint64

// NewPair returns the Pair of a key and a position.
func NewPair(k Key, position uint32) Pair { return Pair(k)<<32 | Pair(position) }

// Key returns the key of a Pair.
func (p Pair) Key() Key { return Key(p >> 32) }

// Position returns the position of a Pair.
func (p Pair) Position() uint32 { return uint32(p) }

func (b hashBucket) pairCount() int             { return int(binary.LittleEndian.Uint16(b.Page[:])) }
func (b hashBucket) setPairCount(n int)         { binary.LittleEndian.PutUint16(b.Page[:], uint16(n)) }
func (b hashBucket) sharedKeyBits() uint8       { return b.Page[2] }
func (b hashBucket) bytesFromPair(i int) []byte { return b.Page[(i+1)*pairSize:] }
func (b hashBucket) pairAt(i int) Pair          { return Pair(binary.LittleEndian.Uint64(b.bytesFromPair(i))) }

func (b hashBucket) searchPair(p Pair) int {
	return sort.Search(b.pairCount(), func(i int) bool { return b.pairAt(i) >= p })
}

func (h *Hash) pageNumberForKey(k Key) uint32 { return h.directory[k>>(32-h.bits)] }

// Positions yields the positions stored for a key. The Hash must not be used during the iteration.
func (h *Hash) Positions(k Key) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		h.Flush()
		b := hashBucket{h.Read(h.pageNumberForKey(k))}
		for i := b.searchPair(NewPair(k, 0)); i < b.pairCount() && b.pairAt(i).Key() == k; i++ {
			if !yield(b.pairAt(i).Position()) {
				return
			}
		}
	}
}

// Insert adds a pair. One key can have up to 500 positions. Pairs that are inserted in ascending order take the fewest reads.
func (h *Hash) Insert(p Pair) {
	b := hashBucket{h.Change(h.pageNumberForKey(p.Key()))}
	for b.pairCount() == pairsPerBucket && h.err == nil {
		if b.pairAt(0).Key() == b.pairAt(pairsPerBucket-1).Key() { // all keys are equal, so no split could separate them
			h.err = fmt.Errorf("%w: internal error: the index in that file has more than %d entries with the same hash", ErrLost, pairsPerBucket)
			return
		}
		h.splitBucket(p.Key())
		b = hashBucket{h.Change(h.pageNumberForKey(p.Key()))}
	}
	if h.err != nil { // after a page was lost, its key range is unknown, so insert nothing
		return
	}
	i := b.searchPair(p)
	copy(b.bytesFromPair(i+1), b.bytesFromPair(i))
	binary.LittleEndian.PutUint64(b.bytesFromPair(i), uint64(p))
	b.setPairCount(b.pairCount() + 1)
}

// maxQueuedPairs is how many pairs InsertLater queues before it inserts them. They take 8 MB.
const maxQueuedPairs = 1 << 20

// InsertLater queues a pair for insertion. Use it for many pairs in a row: they are sorted first, so that each page is written only once.
func (h *Hash) InsertLater(p Pair) {
	if h.queuedPairs = append(h.queuedPairs, p); len(h.queuedPairs) == maxQueuedPairs {
		h.Flush()
	}
}

// Flush inserts the pairs queued by InsertLater now. Otherwise the next lookup does.
func (h *Hash) Flush() {
	waiting := h.queuedPairs
	h.queuedPairs = nil
	slices.Sort(waiting)
	for _, p := range waiting {
		h.Insert(p)
		if h.Inserted != nil {
			h.Inserted(p)
		}
	}
}

// Delete removes a pair, if it is there.
func (h *Hash) Delete(p Pair) {
	h.Flush()
	b := hashBucket{h.Change(h.pageNumberForKey(p.Key()))}
	if i := b.searchPair(p); i < b.pairCount() && b.pairAt(i) == p {
		copy(b.bytesFromPair(i), b.bytesFromPair(i+1))
		b.setPairCount(b.pairCount() - 1)
	}
}

// splitBucket moves the upper half of the key range of k's page to a new page.
func (h *Hash) splitBucket(k Key) {
	lower := hashBucket{h.Change(h.pageNumberForKey(k))}
	shared := lower.sharedKeyBits() + 1
	if shared > h.bits {
		h.doubleDirectory()
	}
	boundary := (k>>(32-shared) | 1) << (32 - shared)
	kept := lower.searchPair(NewPair(boundary, 0))
	lower.Page[2] = shared
	upper := hashBucket{new(*lower.Page)}
	copy(upper.bytesFromPair(0), lower.bytesFromPair(kept))
	upper.setPairCount(lower.pairCount() - kept)
	lower.setPairCount(kept)
	*h.Change(h.pages) = *upper.Page
	first := int(boundary >> (32 - h.bits))
	for i := range 1 << (h.bits - shared) {
		h.directory[first+i] = h.pages
	}
	h.pages++
}

func (h *Hash) doubleDirectory() {
	doubled := make([]uint32, 2*len(h.directory))
	for i := range doubled {
		doubled[i] = h.directory[i/2]
	}
	h.directory = doubled
	h.bits++
}
