package snapshotstore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// ErrTooLarge means that the files of a package exceed the caller's limit.
var ErrTooLarge = errors.New("too large")

// PackageFiles returns the content, by name, of the regular files in a package's root whose names end in suffix. If dir is not "", it reads
// that subdirectory instead; a missing one has no files. It returns ErrTooLarge if the files exceed max bytes in total.
func (s *Store) PackageFiles(ctx context.Context, root ID, dir, suffix string, max uint64) (map[string][]byte, error) {
	top, err := s.trees.Root(root, tree.Package)
	if err != nil {
		return nil, fmt.Errorf("read package %s: %w", root, err)
	}
	found := top
	if dir != "" {
		found, err = s.entry(ctx, top, dir)
		if err != nil || found == nil || found.Kind != tree.Dir {
			return nil, err
		}
	}
	files, size := map[string][]byte{}, uint64(0)
	for e, err := range s.trees.Entries(ctx, found, tree.Package) {
		if err != nil {
			return nil, fmt.Errorf("read %s of package %s: %w", dir, root, err)
		}
		if e.Kind != tree.File || !strings.HasSuffix(e.Name, suffix) {
			continue
		}
		if size += e.Size; size > max {
			return nil, fmt.Errorf("read %s of package %s: %w: more than %d bytes", dir, root, ErrTooLarge, max)
		}
		content := make([]byte, 0, e.Size)
		for leaf, err := range s.trees.Leaves(ctx, e, tree.Package) {
			if err != nil {
				return nil, err
			}
			if err := s.trees.Chunk(leaf, func(b []byte) error { content = append(content, b...); return nil }); err != nil {
				return nil, err
			}
		}
		files[e.Name] = content
	}
	return files, nil
}

// entry finds a name in a directory; nil if it is not there.
func (s *Store) entry(ctx context.Context, dir *tree.Entry, name string) (*tree.Entry, error) {
	for e, err := range s.trees.Entries(ctx, dir, tree.Package) {
		if err != nil || e.Name == name {
			return e, err
		}
	}
	return nil, nil
}
