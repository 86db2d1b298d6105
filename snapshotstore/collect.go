package snapshotstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
)

const (
	collectSlack = 8 // a pack is rewritten if at least 1/8 of it is dead,
	smallPacks   = 8 // or if it is one of at least 8 packs that are smaller than 1/4 of the usual size
)

// Collect removes the objects that are not reachable from the roots in keep. It spares objects that were stored or
// looked up within the grace time, or since a Hold began. A crash at any point loses no object that must be kept.
//
// The trees in keep need not be complete. But a damaged list or directory in one is an error, because its children
// would look unreachable. It must be fetched again first.
//
// A pack is rewritten only when at least an eighth of it is dead. Until then its dead objects use space and remain
// readable. bytes is the disk space that was freed.
func (s *Store) Collect(ctx context.Context, keep []ID) (removed int, bytes int64, err error) {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	if err := s.packs.writable(); err != nil {
		return 0, 0, err
	}
	before := s.Stats()
	s.packs.mu.Lock()
	cut := s.packs.clock.fence(s.opts.Grace)
	s.packs.mu.Unlock()
	live, err := s.markReachable(ctx, keep)
	if err != nil {
		return 0, 0, fmt.Errorf("collect: %w", err)
	}
	c := &collect{packs: s.packs, ctx: ctx, live: live, cut: cut}
	if err := c.run(); err != nil {
		return c.removed, 0, fmt.Errorf("collect: %w", err)
	}
	return c.removed, max(before.Disk-s.Stats().Disk, 0), nil
}

// collect is the sweep phase of one call of Collect.
type collect struct {
	packs   *packs
	ctx     context.Context
	live    *reachableSet
	cut     uint32   // objects that were touched at this tick or later stay
	only    *slotSet // if not nil, no other objects are removed
	eager   bool     // no pack is spared for having few dead objects
	removed int
	emptied []uint32  // packs to remove once the index points to the copies of their objects
	out     *openPack // the copies, under a temporary name
}

// run makes a plan and executes it, one pack after the other. Dead objects leave the index, the others are copied and
// synced, then the pack is removed. A crash in between leaves two copies, of which a later Collect removes one.
//
// Packs with nothing to copy go first, because the disk may be full. Even sealing the open pack needs space.
func (c *collect) run() error {
	plan, err := c.removeDeadPacks(c.plan())
	if err != nil {
		return err
	}
	if err := c.packs.sealForCollect(plan); err != nil {
		return err
	}
	defer c.drop()
	if plan, err = c.removeDeadPacks(plan); err != nil {
		return err
	}
	for _, num := range plan {
		if err := c.copyAll(c.packs.index.inPack(num)); err != nil {
			return err
		}
		c.emptied = append(c.emptied, num)
		if err := c.removeEmptied(); err != nil {
			return err
		}
	}
	if err := c.publish(); err != nil {
		return err
	}
	if err := c.removeEmptied(); err != nil {
		return err
	}
	return c.packs.forgetAside(c.live)
}

// removeDeadPacks removes the packs in which no object is kept, except the open one, and returns the others.
func (c *collect) removeDeadPacks(plan []uint32) (rest []uint32, _ error) {
	for _, num := range plan {
		if c.packs.isAppendedTo(num) {
			rest = append(rest, num)
			continue
		}
		switch survivors, err := c.takeDead(num); {
		case err != nil:
			return nil, err
		case survivors > 0:
			rest = append(rest, num)
		default:
			c.emptied = append(c.emptied, num)
		}
	}
	return rest, c.removeEmptied()
}

// plan returns the packs that are to be removed or written anew, oldest first.
func (c *collect) plan() []uint32 {
	ps := c.packs
	var plan, small []uint32
	for _, p := range ps.list() {
		used, forced := int64(0), false
		for _, o := range ps.index.inPack(p.num) {
			if c.keeps(o.loc) {
				used += int64(o.length) + recordHeader + indexEntry
			} else {
				forced = c.eager
			}
		}
		dead := p.size - used - packHeader - packTrailer
		switch {
		case p.suspect, forced, used == 0, dead > 0 && dead >= p.size/collectSlack:
			plan = append(plan, p.num)
		case p.size < ps.packTarget/4:
			small = append(small, p.num)
		}
	}
	if len(small) >= smallPacks {
		plan = append(plan, small...)
	}
	slices.Sort(plan)
	return plan
}

func (c *collect) keeps(l loc) bool {
	return c.only != nil && !c.only.has(l.slot) || c.live.has(l.slot) || l.touched >= c.cut
}

// dead yields the objects that are not kept.
func (c *collect) dead(yield func(indexed) bool) {
	for _, p := range c.packs.list() {
		for _, o := range c.packs.index.inPack(p.num) {
			if !c.keeps(o.loc) && !yield(o) {
				return
			}
		}
	}
}

func (ps *packs) isAppendedTo(num uint32) bool {
	ps.w.mu.Lock()
	defer ps.w.mu.Unlock()
	return ps.w.cur != nil && ps.w.cur.num == num
}

// sealForCollect ends the open pack if it is in the plan.
func (ps *packs) sealForCollect(plan []uint32) error {
	ps.w.mu.Lock()
	defer ps.w.mu.Unlock()
	if ps.w.cur != nil && slices.Contains(plan, ps.w.cur.num) {
		return ps.sealCurrent()
	}
	return nil
}

// takeDead removes the dead objects of a pack from the index and counts the others. An object that was touched after
// the plan was made is live again. The mutex of packs orders this against a concurrent Put.
func (c *collect) takeDead(num uint32) (survivors int, err error) {
	ps := c.packs
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, o := range ps.index.inPack(num) {
		if c.keeps(o.loc) {
			survivors++
		} else {
			ps.index.remove(o.id)
			c.removed++
		}
	}
	return survivors, ps.index.err()
}

// copyAll copies objects into new packs. The index points to the copies once they are on disk.
func (c *collect) copyAll(keep []indexed) error {
	for _, e := range keep {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		stored, _, err := c.packs.read(e.id, nil)
		var corrupt *CorruptError
		if errors.Is(err, ErrMissing) || errors.As(err, &corrupt) {
			continue // it is damaged, and was moved aside
		}
		if err == nil {
			err = c.add(e.id, stored)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *collect) add(id ID, stored []byte) error {
	if c.out != nil && c.out.at+recordHeader+int64(len(stored)) > c.packs.packTarget {
		if err := c.publish(); err != nil {
			return err
		}
	}
	if c.out == nil {
		o, err := c.packs.startPack(disk.TempSuffix)
		if err != nil {
			return err
		}
		c.out = o
	}
	_, err := c.out.add(id, stored)
	return err
}

// publish seals the new pack and lets the index point to it.
func (c *collect) publish() error {
	o, ps := c.out, c.packs
	if o == nil || len(o.entries) == 0 {
		return nil
	}
	if err := ps.sealCopy(o); err != nil {
		return err
	}
	c.out = nil
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.files[o.num] = o.pack
	for _, e := range byOffset(o.entries) {
		if _, ok := ps.index.lookup(e.id); ok {
			ps.index.set(e.in(o.num, 0))
		}
	}
	return nil
}

// sealCopy seals a pack that is not in the index yet.
func (ps *packs) sealCopy(o *openPack) error {
	size, err := o.writeIndex()
	if err == nil {
		err = o.f.Sync()
	}
	if err == nil {
		err = ps.disk.Rename(o.path, ps.packPath(o.num, ".pack"))
	}
	if err == nil {
		err = ps.disk.SyncDir(ps.dir)
	}
	if err != nil {
		return fmt.Errorf("seal pack: %w", err)
	}
	o.sealed, o.size = true, size
	return o.f.Close()
}

// drop removes an unfinished copy.
func (c *collect) drop() {
	if c.out != nil {
		c.out.f.Close()
		_ = c.packs.disk.Remove(c.out.path)
	}
}

// removeEmptied removes the emptied packs that the index no longer refers to. The others wait for publish.
func (c *collect) removeEmptied() error {
	ps := c.packs
	if err := ps.index.err(); err != nil { // it may have hidden live objects
		return err
	}
	var paths []string
	ps.mu.Lock()
	c.emptied = slices.DeleteFunc(c.emptied, func(num uint32) bool {
		if ps.index.hasObjectsIn(num) {
			return false
		}
		paths = append(paths, ps.pathLocked(num))
		delete(ps.files, num)
		return true
	})
	ps.mu.Unlock()
	if len(paths) == 0 {
		return nil
	}
	for _, path := range paths {
		if err := ps.disk.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return ps.disk.SyncDir(ps.dir)
}

// forgetAside deletes the saved bytes of a damaged object once its pack is gone and the object is either replaced or no longer needed.
func (ps *packs) forgetAside(live *reachableSet) error {
	files, err := os.ReadDir(ps.asideDir)
	if err != nil {
		return err
	}
	for _, f := range files {
		num, id, ok := parseAside(f.Name())
		ps.mu.RLock()
		_, unwanted := live.unwanted[id]
		_, here := ps.index.lookup(id)
		pack := ps.files[num] != nil
		ps.mu.RUnlock()
		if !ok || pack || !unwanted && !here {
			continue
		}
		if err := ps.disk.Remove(filepath.Join(ps.asideDir, f.Name())); err != nil {
			return err
		}
		ps.mu.Lock()
		delete(ps.aside, id)
		ps.mu.Unlock()
	}
	return nil
}
