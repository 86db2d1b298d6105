package snapshotstore

import (
	"errors"
	"fmt"
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
)

// openPack is a pack that is appended to.
type openPack struct {
	*pack
	path    string
	f       disk.File
	at      int64 // where the next record goes
	synced  int64 // up to here fsync has succeeded
	named   bool  // its name is on disk
	entries []packEntry
	record  []byte // to build one record in
}

// writer appends objects to one pack at a time.
type writer struct {
	mu     sync.Mutex
	cur    *openPack
	failed int   // how often accepted writes were lost: see operation
	room   int64 // bytes that may be written before Room is asked again
}

// packPath returns the file of a pack. The suffix says whether it is sealed, open or temporary.
func (ps *packs) packPath(num uint32, suffix string) string {
	return fmt.Sprintf("%s/%08d%s", ps.dir, num, suffix)
}

// startPack creates an empty pack file.
func (ps *packs) startPack(suffix string) (*openPack, error) {
	ps.mu.Lock()
	ps.lastPack++
	num := ps.lastPack
	ps.mu.Unlock()
	created := ps.clock.tick()
	o := &openPack{pack: &pack{num: num, created: created}, path: ps.packPath(num, suffix)}
	f, err := ps.disk.Create(o.path)
	if err != nil {
		return nil, fmt.Errorf("create pack: %w", err)
	}
	o.f = f
	if _, err := f.WriteAt(appendPackHeader(nil, uint64(created)), 0); err != nil {
		f.Close()
		_ = ps.disk.Remove(o.path)
		return nil, fmt.Errorf("write pack: %w", err)
	}
	o.at = packHeader
	return o, nil
}

// add writes one record at the end. After an error the next record takes its place.
func (o *openPack) add(id ID, stored []byte) (packEntry, error) {
	o.record = appendRecord(o.record[:0], id, stored)
	if _, err := o.f.WriteAt(o.record, o.at); err != nil {
		return packEntry{}, fmt.Errorf("write object %s: %w", id, err)
	}
	e := packEntry{id, uint32(o.at) + recordHeader, uint32(len(stored))}
	o.at += int64(len(o.record))
	o.entries = append(o.entries, e)
	return e, nil
}

// writeIndex adds the index and returns the size of the pack. It cuts off what a failed write may have left behind the
// end.
func (o *openPack) writeIndex() (int64, error) {
	tail := appendIndex(nil, uint64(o.created), o.entries)
	end := o.at + int64(len(tail))
	_, err := o.f.WriteAt(tail, o.at)
	if err == nil {
		err = o.f.Truncate(end)
	}
	return end, err
}

// append stores an object, unless it is here already, and returns how many bytes it added.
func (ps *packs) append(id ID, stored []byte) (int, error) {
	n, err := ps.appendOnce(id, stored)
	if errors.Is(err, syscall.ENOSPC) && ps.opts.MakeRoom != nil {
		ps.opts.MakeRoom()
		return ps.appendOnce(id, stored)
	}
	return n, err
}

func (ps *packs) appendOnce(id ID, stored []byte) (int, error) {
	ps.w.mu.Lock()
	defer ps.w.mu.Unlock()
	if err := ps.writable(); err != nil {
		return 0, err
	}
	if ps.touch(id) {
		return 0, nil
	}
	if cur := ps.w.cur; cur != nil && cur.at+recordHeader+int64(len(stored)) > ps.packTarget && len(cur.entries) > 0 {
		if err := ps.sealCurrent(); err != nil {
			return 0, err
		}
	}
	if ps.w.cur == nil {
		o, err := ps.startPack(".open")
		if err != nil {
			return 0, err
		}
		ps.w.cur = o
		ps.mu.Lock()
		ps.files[o.num] = o.pack
		ps.mu.Unlock()
	}
	if err := ps.askRoom(recordHeader + int64(len(stored))); err != nil {
		return 0, err
	}
	e, err := ps.w.cur.add(id, stored)
	if err != nil {
		return 0, err
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.w.cur.size = ps.w.cur.at
	ps.index.set(e.in(ps.w.cur.num, ps.clock.tick()))
	return recordHeader + len(stored), nil
}

// roomAtOnce is how many bytes one call of Options.Room reserves.
const roomAtOnce = 4 << 20

// askRoom asks Room if the bytes that it allowed are used up.
func (ps *packs) askRoom(bytes int64) error {
	if ps.opts.Room == nil {
		return nil
	}
	if ps.w.room < bytes {
		if err := ps.opts.Room(max(bytes, roomAtOnce)); err != nil {
			return fmt.Errorf("put object: %w", err)
		}
		ps.w.room = max(bytes, roomAtOnce)
	}
	ps.w.room -= bytes
	return nil
}

// flush returns when everything that was appended before is on disk. The pack stays open: after a crash its records are
// verified by their checksums.
func (ps *packs) flush() error {
	ps.w.mu.Lock()
	defer ps.w.mu.Unlock()
	return ps.flushLocked()
}

func (ps *packs) flushLocked() error {
	cur := ps.w.cur
	if cur == nil || cur.synced == cur.at {
		return nil
	}
	err := cur.f.Sync()
	if err == nil && !cur.named {
		err = ps.disk.SyncDir(ps.dir)
	}
	if err != nil {
		ps.abandon(cur)
		return fmt.Errorf("sync pack: %w", err)
	}
	cur.synced, cur.named = cur.at, true
	return nil
}

// abandon gives up a pack whose fsync failed. It is unknown how much of the unsynced part is on disk, and a second
// fsync would not tell. Objects that were synced before stay readable. The others leave the index, and operations in
// progress get an error.
func (ps *packs) abandon(o *openPack) {
	ps.w.cur = nil
	ps.w.failed++
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, e := range o.entries {
		if l, ok := ps.index.lookup(e.id); ok && l.pack == o.num && int64(l.offset) >= o.synced {
			ps.index.remove(e.id)
		}
	}
	o.size = o.synced
	o.f.Close()
	if o.synced == 0 {
		delete(ps.files, o.num)
		_ = ps.disk.Remove(o.path)
	}
}

// sealCurrent ends the pack that is appended to.
func (ps *packs) sealCurrent() error {
	cur := ps.w.cur
	if cur == nil {
		return nil
	}
	if len(cur.entries) == 0 { // the first record could not be written
		ps.w.cur = nil
		ps.mu.Lock()
		delete(ps.files, cur.num)
		ps.mu.Unlock()
		cur.f.Close()
		return ps.disk.Remove(cur.path)
	}
	if err := ps.seal(cur); err != nil {
		return err
	}
	ps.w.cur = nil
	return nil
}

// seal adds the index to a pack and gives it its final name. If the index can not be written, the pack can be sealed
// later.
func (ps *packs) seal(o *openPack) error {
	size, err := o.writeIndex()
	if err != nil {
		return fmt.Errorf("seal pack: %w", err)
	}
	if err = o.f.Sync(); err == nil {
		err = ps.disk.Rename(o.path, ps.packPath(o.num, ".pack"))
	}
	if err == nil {
		ps.mu.Lock()
		o.sealed, o.size = true, size
		ps.mu.Unlock()
		err = ps.disk.SyncDir(ps.dir)
	}
	if err != nil {
		ps.abandon(o)
		return fmt.Errorf("seal pack: %w", err)
	}
	o.f.Close()
	return nil
}

// operation is a call that puts many objects. Collect spares what it touches, and end makes sure that everything is on
// disk.
type operation struct {
	packs  *packs
	hold   *Hold
	failed int
}

func (ps *packs) begin() (*operation, error) {
	ps.w.mu.Lock()
	defer ps.w.mu.Unlock()
	if err := ps.writable(); err != nil {
		return nil, err
	}
	return &operation{ps, ps.clock.hold(), ps.w.failed}, nil
}

// end flushes. It returns err or, if that is nil, an error if not everything is on disk.
func (o *operation) end(err error) error {
	defer o.hold.Release()
	ferr := o.packs.flush()
	if err != nil {
		return err
	}
	if ferr != nil {
		return ferr
	}
	if err := o.packs.index.err(); err != nil {
		return err
	}
	o.packs.w.mu.Lock()
	defer o.packs.w.mu.Unlock()
	if o.packs.w.failed != o.failed {
		return errors.New("sync a pack file of the node's store: the disk failed, and some objects are lost: try again")
	}
	return nil
}
