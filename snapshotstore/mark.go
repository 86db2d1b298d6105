package snapshotstore

import (
	"context"
	"errors"
	"maps"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// marks are the objects that are reachable from some roots. They hold while the caller has Store.collecting, because
// only a collection moves objects. An object that arrives later is not marked, so the caller takes its fence first.
type marks struct {
	slotSet
	// unwanted are the objects that had been moved aside when the marking began, and that no root reaches.
	unwanted map[ID]struct{}
}

// mark returns all objects that are reachable from the roots through lists and directories in this store.
func (s *Store) mark(ctx context.Context, keep []ID) (*marks, error) {
	s.packs.mu.RLock()
	live := &marks{unwanted: maps.Clone(s.packs.aside)}
	s.packs.mu.RUnlock()
	return live, s.markIn(ctx, live, keep, true)
}

// markIn adds those objects to live: all, or only the lists and directories.
func (s *Store) markIn(ctx context.Context, live *marks, keep []ID, chunks bool) error {
	var expanded slotSet // lists and directories. A chunk may have the same bytes as one of them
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
		if here {
			live.add(l.slot)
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
