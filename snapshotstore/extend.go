package snapshotstore

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Extend makes a snapshot of the files of base and those of the tar archive that write produces, which win. A zero base
// is empty. Of base only the directories are read, unless it has another key: then it is stored anew.
func (s *Store) Extend(ctx context.Context, base ID, key *[32]byte, write func(io.Writer) error) (StateInfo, error) {
	seed, err := s.seed(ctx, base, key)
	if err != nil {
		return StateInfo{}, fmt.Errorf("extend snapshot %s: %w", base, err)
	}
	r, w := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() { w.CloseWithError(write(w)) })
	defer writing.Wait()
	info, err := s.importTar(ctx, r, ImportOptions{Limits: s.opts.StateLimits, Key: key}, seed)
	if err == nil { // the writer may yet fail after the archive's end
		_, err = io.Copy(io.Discard, r)
	}
	r.CloseWithError(err)
	return info, err
}

// entryWalk calls each for the entries of a snapshot, as tree.Reader.Walk does.
type entryWalk = func(each func(string, *tree.Entry) error) error

// seed returns the entries of base, with objects of that key.
func (s *Store) seed(ctx context.Context, base ID, key *[32]byte) (entryWalk, error) {
	if base.IsZero() {
		return nil, nil
	}
	by, err := s.keys.sealer(key)
	if err != nil {
		return nil, err
	}
	naming, err := s.keys.naming(by)
	if err != nil {
		return nil, err
	}
	root, err := s.trees.Object(tree.StateRoot(base))
	if err != nil {
		return nil, err
	}
	if naming.Name(root.Append(nil)) != base {
		anew, err := s.Extend(ctx, ID{}, key, func(w io.Writer) error { return s.ExportTar(ctx, base, w) })
		if err != nil {
			return nil, err
		}
		return s.seed(ctx, anew.Root, key)
	}
	return func(each func(string, *tree.Entry) error) error {
		return s.trees.Walk(ctx, ".", root.Root.Entry(), each)
	}, nil
}
