package snapshotstore

import (
	"context"
	"errors"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// walker traverses trees, visiting each list and directory once. It returns references to missing objects; the caller
// pushes them back on the stack once they are stored.
type walker struct {
	s     *Store
	stack []tree.Child
	seen  map[tree.Child]struct{} // lists and directories
	near  *nearby                 // is told of each list and directory; may be nil
	found uint64                  // plain bytes of files that were found here so far
	// elsewhere tells the chunks that count as present without being here; may be nil.
	elsewhere func(ID) bool
}

func (s *Store) walk(from ...tree.Child) *walker {
	return &walker{s: s, stack: from, seen: map[tree.Child]struct{}{}}
}

// next goes on until it has found limit missing objects or has seen everything.
func (w *walker) next(ctx context.Context, limit int) ([]tree.Child, error) {
	var missing []tree.Child
	for len(w.stack) > 0 && len(missing) < limit {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		top := w.stack[len(w.stack)-1]
		w.stack = w.stack[:len(w.stack)-1]
		here, err := w.visit(top)
		if err != nil {
			return nil, err
		}
		if !here {
			missing = append(missing, top)
		}
	}
	return missing, w.s.packs.index.err()
}

// visit reports whether the store has an object, and pushes its children on the stack.
func (w *walker) visit(c tree.Child) (here bool, err error) {
	switch c.Kind {
	case tree.Hole:
		here = true
	case tree.Chunk:
		here = w.elsewhere != nil && w.elsewhere(c.ID) || w.s.packs.touch(c.ID)
	default:
		_, here = w.seen[c]
	}
	if here {
		w.near.forget(c.ID)
		w.found += c.Bytes
		return true, nil
	}
	if c.Kind == tree.Chunk || !w.s.packs.touch(c.ID) {
		return false, nil
	}
	o, err := w.s.trees.Object(c)
	if isAbsent(err) { // a damaged object has just been moved aside
		return false, nil
	}
	if err != nil {
		return false, err
	}
	w.seen[c] = struct{}{}
	w.near.visit(c.ID, o)
	inline := o.Totals.Bytes
	for _, child := range o.Children() {
		w.stack = append(w.stack, child)
		inline -= min(child.Bytes, inline)
	}
	w.found += inline
	return true, nil
}

// isAbsent reports whether an error means that the object must be fetched: it is missing or damaged.
func isAbsent(err error) bool {
	var corrupt *CorruptError
	return errors.Is(err, ErrMissing) || errors.As(err, &corrupt)
}

// HasTree reports whether every object of a tree is here. It looks at the index and reads the lists and directories of
// the tree.
func (s *Store) HasTree(ctx context.Context, root ID) (bool, error) {
	missing, err := s.walk(tree.AnyRoot(root)).next(ctx, 1)
	return err == nil && len(missing) == 0, err
}

// Info returns what the root object of a tree says about it. The object must be here.
func (s *Store) Info(root ID) (TreeInfo, error) {
	o, err := s.trees.Object(tree.AnyRoot(root))
	if err != nil {
		return TreeInfo{}, err
	}
	return TreeInfo{root, o.Totals}, nil
}
