package snapshotstore

import (
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// pack is what is known of one pack file. The mutex of packs guards it, except num and created, which never change.
type pack struct {
	num     uint32
	created uint32
	size    int64
	sealed  bool
	suspect bool // its index was damaged: Collect writes the pack anew
}

// packs holds the pack files and the index that locates objects in them.
type packs struct {
	dir, asideDir string

	opts       Options
	disk       disk.Disk
	packTarget int64
	codec      *codec
	clock      *clock
	keys       *keyring
	log        *slog.Logger

	w        writer       // lock w.mu before mu
	mu       sync.RWMutex // guards the fields below
	index    *index
	files    map[uint32]*pack
	aside    map[ID]struct{} // objects that were damaged at some time: see aside.go
	lastPack uint32
	closed   bool
}

// newPacks returns packs that are not loaded yet, and have no codec.
func newPacks(store string, keys *keyring, opts Options) *packs {
	return &packs{dir: filepath.Join(store, "packs"), asideDir: filepath.Join(store, "aside"),
		opts: opts, disk: opts.disk, packTarget: opts.packTarget, clock: newClock(opts.Now), keys: keys, log: opts.Log,
		index: newIndex(store, opts.indexMemory), files: map[uint32]*pack{}, aside: map[ID]struct{}{}}
}

// close seals the open pack and refuses further reads and writes. was reports whether packs was already closed.
func (ps *packs) close() (was bool, err error) {
	ps.w.mu.Lock()
	defer ps.w.mu.Unlock()
	ps.mu.Lock()
	was = ps.closed
	ps.closed = true
	ps.mu.Unlock()
	if was {
		return true, nil
	}
	err = ps.sealCurrent()
	if ps.w.cur != nil { // it could not be sealed: the next Open reads it
		ps.w.cur.f.Close()
	}
	ps.index.close()
	return false, err
}

// writable returns why nothing can be written, or nil.
func (ps *packs) writable() error {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	if ps.closed {
		return ErrClosed
	}
	return ps.index.err()
}

// list returns copies of the records of all packs, the oldest first.
func (ps *packs) list() (all []pack) {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	for _, num := range slices.Sorted(maps.Keys(ps.files)) {
		all = append(all, *ps.files[num])
	}
	return all
}

// touch reports whether the store has an object, and protects it from Collect for the grace time.
func (ps *packs) touch(id ID) bool {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return ps.index.touch(id, ps.clock.tick())
}

// storedBuffers spare an allocation of up to MaxStored bytes for each object.
var storedBuffers = sync.Pool{New: func() any { return new([]byte) }}

// put stores an object, whose ID the caller has computed, and returns the bytes that this adds to a pack. The object is
// on disk after the next flush.
func (ps *packs) put(id ID, plain []byte, naming Naming) (int, error) {
	return ps.putSealed(id, plain, naming, nil)
}

// putSealed is like put, but encrypts the object with by, unless that is nil.
func (ps *packs) putSealed(id ID, plain []byte, naming Naming, by *sealer) (int, error) {
	if len(plain) > tree.MaxObject {
		return 0, fmt.Errorf("%d bytes, at most %d", len(plain), tree.MaxObject)
	}
	if ps.touch(id) {
		return 0, nil
	}
	buf := storedBuffers.Get().(*[]byte)
	defer storedBuffers.Put(buf)
	*buf = ps.codec.encode(*buf, plain, naming)
	if by == nil {
		return ps.append(id, *buf)
	}
	sealed := storedBuffers.Get().(*[]byte)
	defer storedBuffers.Put(sealed)
	*sealed = by.seal(*sealed, *buf)
	return ps.append(id, *sealed)
}
