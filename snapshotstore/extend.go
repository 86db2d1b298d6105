package snapshotstore

import (
	"context"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Extend creates a snapshot with the files of base, overlaid by the tar archive that write produces. A zero base is empty. Only base's directories
// are read, unless it was encrypted with another key, in which case it is stored again.
func (s *Store) Extend(ctx context.Context, base ID, key *[32]byte, write func(io.Writer) error) (StateInfo, error) {
	d, err := s.NewDraft(key)
	if err != nil {
		return StateInfo{}, err
	}
	defer d.Close()
	if err := d.BeginWith(ctx, base, func(w io.Writer) error { return s.ExportTar(ctx, base, w) }); err != nil {
		return StateInfo{}, err
	}
	return d.AddTar(ctx, write)
}

// BeginWith initializes an empty Draft with the files of the snapshot base, of which the store needs only the metadata (outline). If base uses
// another key, the files are read from the tar archive that export writes.
func (d *Draft) BeginWith(ctx context.Context, base ID, export func(io.Writer) error) error {
	if base.IsZero() {
		return nil
	}
	root, err := d.s.trees.Object(tree.StateRoot(base))
	switch {
	case err != nil:
	case d.key.Name(root.Append(nil)) == base:
		d.base = base
	default:
		_, err = d.AddTar(ctx, export)
	}
	if err != nil {
		return fmt.Errorf("extend snapshot %s: %w", base, err)
	}
	return nil
}

// entryWalker calls each for every entry of a snapshot, as tree.Reader.Walk does.
type entryWalker = func(each func(string, *tree.Entry) error) error

// AddTar overlays the tar archive that write produces on the files added so far, and returns the resulting snapshot.
func (d *Draft) AddTar(ctx context.Context, write func(io.Writer) error) (info StateInfo, err error) {
	var seed entryWalker
	if !d.base.IsZero() {
		top, err := d.s.trees.Root(d.base, tree.Snapshot)
		if err != nil {
			return info, err
		}
		seed = func(each func(string, *tree.Entry) error) error { return d.s.trees.Walk(ctx, ".", top, each) }
	}
	err = runPiped(write, func(r io.Reader) (err error) {
		info, err = d.importTar(ctx, r, archive.Options{Limits: d.s.opts.StateLimits}, seed)
		return err
	})
	d.base = info.Root
	return info, err
}
