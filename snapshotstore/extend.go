package snapshotstore

import (
	"context"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Extend makes a snapshot of the files of base and those of the tar archive that write produces, which win. A zero base
// is empty. Of base only the directories are read, unless it has another key: then it is stored anew.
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

// BeginWith gives an empty Draft the files of a snapshot, of which the store needs only the outline. If that has another key,
// they are read from the tar archive that export writes.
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

// entryWalk calls each for the entries of a snapshot, as tree.Reader.Walk does.
type entryWalk = func(each func(string, *tree.Entry) error) error

// AddTar returns the snapshot of the files so far and those of the tar archive that write produces, which win.
func (d *Draft) AddTar(ctx context.Context, write func(io.Writer) error) (info StateInfo, err error) {
	var seed entryWalk
	if !d.base.IsZero() {
		top, err := d.s.trees.Root(d.base, tree.Snapshot)
		if err != nil {
			return info, err
		}
		seed = func(each func(string, *tree.Entry) error) error { return d.s.trees.Walk(ctx, ".", top, each) }
	}
	err = piped(write, func(r io.Reader) (err error) {
		info, err = d.importTar(ctx, r, archive.Options{Limits: d.s.opts.StateLimits}, seed)
		return err
	})
	d.base = info.Root
	return info, err
}
