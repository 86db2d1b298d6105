package snapshotstore

import (
	"context"
	"errors"
	"maps"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// reachableSet is the result of garbage collection's mark phase. It stays valid while the caller holds Store.collecting, because only a collection
// moves objects. Objects that arrive later are not marked, so the caller must take its fence (cutoff time) first.
type reachableSet struct {
	slotSet
	bytes int64 // the stored size of those objects
	// unwanted has the damaged objects that had been moved aside when marking began, and that no root refers to.
	unwanted map[ID]struct{}
}

// markReachable returns all objects in this store that are reachable from the roots in keep.
func (s *Store) markReachable(ctx context.Context, keep []ID) (*reachableSet, error) {
	s.packs.mu.RLock()
	live := &reachableSet{unwanted: maps.Clone(s.packs.aside)}
	s.packs.mu.RUnlock()
	return live, s.addReachable(ctx, live, keep, true)
}

// addReachable adds the objects reachable from keep to live. If chunks is false, it adds only lists and directories, not file data.
func (s *Store) addReachable(ctx context.Context, live *reachableSet, keep []ID, chunks bool) error {
	var expanded slotSet // lists and directories already visited; separate from live, because a chunk may have the same bytes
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
		delete(live.unwanted, c.ID)
		l, here := s.packs.index.lookup(c.ID)
		if here && !live.has(l.slot) {
			live.add(l.slot)
			live.bytes += int64(l.length)
		}
		if c.Kind == tree.Chunk || here && expanded.has(l.slot) {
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
		if here {
			expanded.add(l.slot)
		}
		stack = append(stack, o.Children()...)
	}
	return s.packs.index.err()
}

func (ps *packs) wasDamaged(id ID) bool {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	_, ok := ps.aside[id]
	return ok
}
