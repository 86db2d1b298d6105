package snapshotstore

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// PutTree stores a directory as a package: see directory.Scan. If PutTree returns no error, the package is on disk.
func (s *Store) PutTree(ctx context.Context, dir string) (TreeInfo, error) {
	o, err := s.packs.begin()
	if err != nil {
		return TreeInfo{}, err
	}
	info, err := scanPackage(ctx, dir, directory.ScanOptions{Limits: s.opts.Limits}, s.opts.workers, func(plain []byte) (ID, error) {
		id := tree.PlainName(plain)
		_, err := s.packs.put(id, plain, PlainNaming)
		return id, err
	})
	if err = o.end(err); err != nil {
		return TreeInfo{}, err
	}
	return info, nil
}

func scanPackage(ctx context.Context, dir string, opts directory.ScanOptions, workers int, emit tree.Emit) (TreeInfo, error) {
	opts.Now = time.Now()
	found, err := directory.Scan(ctx, dir, tree.NewPackage(workers, emit), opts)
	if err != nil {
		return TreeInfo{}, fmt.Errorf("scan %q: %w", dir, err)
	}
	return TreeInfo{found.Top.Dir.ID, found.Top.Dir.Totals}, nil
}

// Materialise unpacks a package as a directory: see directory.Writer.Materialise.
func (s *Store) Materialise(ctx context.Context, root ID, dest string) error {
	return s.dirs.Materialise(ctx, root, dest)
}

// RemoveTree removes a directory that Materialise made: see directory.Writer.Remove.
func (s *Store) RemoveTree(dest string) error { return s.dirs.Remove(dest) }

// RemoveUnfinished removes what Materialise and RemoveTree left in a directory when the process died.
func RemoveUnfinished(parent string) error { return directory.RemoveUnfinished(parent) }
