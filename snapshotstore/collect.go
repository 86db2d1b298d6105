package snapshotstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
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
	live, err := s.mark(ctx, keep)
	if err != nil {
		return 0, 0, fmt.Errorf("collect: %w", err)
	}
	c := &collect{packs: s.packs, ctx: ctx, live: live, cut: cut}
	if err := c.run(); err != nil {
		return c.removed, 0, fmt.Errorf("collect: %w", err)
	}
	return c.removed, max(before.Disk-s.Stats().Disk, 0), nil
}

// mark returns all objects that are reachable from the roots through lists and directories in this store.
func (s *Store) mark(ctx context.Context, keep []ID) (map[ID]struct{}, error) {
	live := map[ID]struct{}{}
	return live, s.markIn(ctx, live, keep, true)
}

// markIn adds those objects to live: all, or only the lists and directories.
func (s *Store) markIn(ctx context.Context, live map[ID]struct{}, keep []ID, chunks bool) error {
	seen := map[tree.Child]struct{}{} // lists and directories
	var stack []tree.Child
	for _, root := range keep {
		stack = append(stack, tree.AnyRoot(root))
	}
	for len(stack) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		c := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if c.Kind == tree.Hole || c.Kind == tree.Chunk && !chunks {
			continue
		}
		live[c.ID] = struct{}{}
		if c.Kind == tree.Chunk {
			continue
		}
		if _, again := seen[c]; again {
			continue
		}
		o, err := s.trees.Unbounded(c)
		var wrong *tree.Error
		if errors.Is(err, ErrMissing) && !s.packs.wasDamaged(c.ID) || errors.As(err, &wrong) {
			continue // not fetched yet, or not a valid tree object: it has no children
		}
		if err != nil {
			return err
		}
		seen[c] = struct{}{}
		stack = append(stack, o.Children()...)
	}
	return nil
}

func (ps *packs) wasDamaged(id ID) bool {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	_, ok := ps.aside[id]
	return ok
}

// collect is the sweep phase of one call of Collect.
type collect struct {
	packs   *packs
	ctx     context.Context
	live    map[ID]struct{}
	cut     uint32     // objects that were touched at this tick or later stay
	only    map[ID]loc // if not nil, no other objects are removed
	eager   bool       // no pack is spared for having few dead objects
	removed int
	emptied []uint32  // packs to remove once the index points to the copies of their objects
	out     *openPack // the copies, under a temporary name
}

// run makes a plan and executes it, one pack after the other. Dead objects leave the index, the others are copied and
// synced, then the pack is removed. A crash in between leaves two copies, of which a later Collect removes one.
//
// Packs with nothing to copy go first, because the disk may be full.
func (c *collect) run() error {
	plan := c.plan()
	if err := c.packs.sealForCollect(plan); err != nil {
		return err
	}
	defer c.drop()
	c.packs.mu.RLock()
	objects := c.packs.index.byPack()
	c.packs.mu.RUnlock()
	keep := map[uint32][]packEntry{}
	for _, num := range plan {
		keep[num] = c.takeDead(objects[num])
	}
	slices.SortStableFunc(plan, func(a, b uint32) int {
		return cmp.Compare(min(len(keep[a]), 1), min(len(keep[b]), 1))
	})
	for _, num := range plan {
		if err := c.copyAll(keep[num]); err != nil {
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

// plan returns the packs that are to be removed or written anew, oldest first.
func (c *collect) plan() []uint32 {
	ps := c.packs
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	used, forced := map[uint32]int64{}, map[uint32]bool{}
	for id, l := range ps.index.each {
		if c.keeps(id, l) {
			used[l.pack] += int64(l.length) + recordHeader + indexEntry
		} else if c.eager {
			forced[l.pack] = true
		}
	}
	var plan, small []uint32
	for num, p := range ps.files {
		dead := p.size - used[num] - packHeader - packTrailer
		switch {
		case p.suspect, forced[num], used[num] == 0, dead > 0 && dead >= p.size/collectSlack:
			plan = append(plan, num)
		case p.size < ps.packTarget/4:
			small = append(small, num)
		}
	}
	if len(small) >= smallPacks {
		plan = append(plan, small...)
	}
	slices.Sort(plan)
	return plan
}

func (c *collect) keeps(id ID, l loc) bool {
	if _, chosen := c.only[id]; c.only != nil && !chosen {
		return true
	}
	_, ok := c.live[id]
	return ok || l.touched >= c.cut
}

// dead returns the objects that are not kept.
func (c *collect) dead() map[ID]loc {
	c.packs.mu.RLock()
	defer c.packs.mu.RUnlock()
	dead := map[ID]loc{}
	for id, l := range c.packs.index.each {
		if !c.keeps(id, l) {
			dead[id] = l
		}
	}
	return dead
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

// takeDead removes the dead objects of a pack from the index and returns the others. An object that was touched after
// the plan was made is live again. The mutex of packs orders this against a concurrent Put.
func (c *collect) takeDead(entries []packEntry) (keep []packEntry) {
	ps := c.packs
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, e := range entries {
		switch l, ok := ps.index.lookup(e.id); {
		case !ok:
		case c.keeps(e.id, l):
			keep = append(keep, e)
		default:
			ps.index.remove(e.id)
			c.removed++
		}
	}
	return keep
}

// copyAll copies objects into new packs. The index points to the copies once they are on disk.
func (c *collect) copyAll(keep []packEntry) error {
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
	for _, e := range o.entries {
		if l, ok := ps.index.lookup(e.id); ok {
			ps.index.set(e.id, loc{o.num, e.offset, e.length, l.touched})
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
	var paths []string
	ps.mu.Lock()
	c.emptied = slices.DeleteFunc(c.emptied, func(num uint32) bool {
		if ps.index.count[num] > 0 {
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
func (ps *packs) forgetAside(live map[ID]struct{}) error {
	files, err := os.ReadDir(ps.asideDir)
	if err != nil {
		return err
	}
	for _, f := range files {
		num, id, ok := parseAside(f.Name())
		ps.mu.RLock()
		_, wanted := live[id]
		_, here := ps.index.lookup(id)
		pack := ps.files[num] != nil
		ps.mu.RUnlock()
		if !ok || pack || wanted && !here {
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
