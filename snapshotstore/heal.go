package snapshotstore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const brokenExamples = 10 // objects and paths that a BrokenTree names

// BrokenTree is a tree with objects that are missing from this store.
type BrokenTree struct {
	Root    ID
	Missing []ID     // objects that are missing or damaged, at most 10
	Paths   []string // files and directories that need them, at most 10; "." is the root
	Err     error    // why Heal could not fetch them; nil from Broken
}

func (b BrokenTree) String() string {
	s := fmt.Sprintf("tree %s: at least %d objects are missing, needed by %s",
		b.Root, len(b.Missing), strings.Join(b.Paths, ", "))
	if b.Err != nil {
		s += ": " + b.Err.Error()
	}
	return s
}

// Broken returns the trees among roots that have missing objects. It consults the index, and reads only lists and
// directories. So it finds a damaged chunk only after Check or a read has detected the damage.
func (s *Store) Broken(ctx context.Context, roots []ID) ([]BrokenTree, error) {
	var broken []BrokenTree
	for _, root := range roots {
		whole, err := s.HasTree(ctx, root)
		if err != nil {
			return broken, fmt.Errorf("look for tree %s: %w", root, err)
		}
		if whole {
			continue
		}
		f := &brokenFinder{s: s, ctx: ctx, tree: BrokenTree{Root: root}, seen: map[ID]bool{}}
		if err := f.find(tree.AnyRoot(root), ".", 0); err != nil {
			return broken, fmt.Errorf("look for tree %s: %w", root, err)
		}
		broken = append(broken, f.tree)
	}
	return broken, nil
}

// Heal fetches the missing objects of trees, such as those that Check or a read has moved aside. It also rewrites the
// store's format file if that was damaged since Open. A pack with a damaged index needs no healing: Collect rewrites
// it.
//
// healed is the number of trees that are complete again, and broken lists the others. err is a failure of this store or
// of ctx, not of a source.
func (s *Store) Heal(ctx context.Context, roots []ID, sources []Source) (healed int, broken []BrokenTree, err error) {
	if err := s.healFormat(); err != nil {
		return 0, nil, fmt.Errorf("heal: %w", err)
	}
	damaged, err := s.Broken(ctx, roots)
	if err != nil {
		return 0, nil, fmt.Errorf("heal: %w", err)
	}
	for _, b := range damaged {
		switch b.Err = s.Fetch(ctx, b.Root, sources, FetchOptions{}); {
		case b.Err == nil:
			healed++
		case ctx.Err() != nil:
			return healed, append(broken, b), ctx.Err()
		default:
			broken = append(broken, b)
		}
	}
	return healed, broken, nil
}

// healFormat writes the format file if it is not right. It was right when this process opened the store.
func (s *Store) healFormat() error {
	if err := s.packs.writable(); err != nil {
		return err
	}
	if have, err := os.ReadFile(filepath.Join(s.dir, "store")); err == nil && string(have) == formatLine {
		return nil
	}
	s.packs.w.mu.Lock() // one at a time
	defer s.packs.w.mu.Unlock()
	return s.writeFormat()
}

// brokenFinder goes through a tree and knows the path of each object.
type brokenFinder struct {
	s    *Store
	ctx  context.Context // of the one call
	tree BrokenTree
	seen map[ID]bool // directories
}

func (f *brokenFinder) full() bool {
	return len(f.tree.Missing) >= brokenExamples && len(f.tree.Paths) >= brokenExamples
}

func (f *brokenFinder) add(id ID, path string) {
	if len(f.tree.Missing) < brokenExamples && !slices.Contains(f.tree.Missing, id) {
		f.tree.Missing = append(f.tree.Missing, id)
	}
	if len(f.tree.Paths) < brokenExamples && !slices.Contains(f.tree.Paths, path) {
		f.tree.Paths = append(f.tree.Paths, path)
	}
}

// find records the missing objects below a reference, with the paths that need them.
func (f *brokenFinder) find(c tree.Child, path string, depth int) error {
	if err := f.ctx.Err(); err != nil || f.full() || c.Kind == tree.Hole {
		return err
	}
	if c.Kind == tree.Chunk {
		if !f.s.packs.touch(c.ID) {
			f.add(c.ID, path)
		}
		return nil
	}
	if depth > f.s.opts.StateLimits.Depth || f.seen[c.ID] && c.Kind != tree.List {
		return nil
	}
	f.seen[c.ID] = true
	o, err := f.s.trees.Object(c)
	if isAbsent(err) {
		f.add(c.ID, path)
		return nil
	}
	if err != nil {
		return err
	}
	for _, part := range o.Parts() {
		if err := f.find(part, path, depth); err != nil {
			return err
		}
	}
	for i := range o.Entries {
		e := &o.Entries[i]
		for _, c := range e.Children(o.Version) {
			if err := f.find(c, tree.Join(path, e.Name), depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}
