package data

import (
	"context"
	"io"
	"math"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
)

// Import stores a tar archive as the content of snap, within the disk's budget. The caller adds the result to the catalogue.
func (d *Store) Import(ctx context.Context, snap state.Snapshot, from io.Reader, opts archive.Options) (state.Snapshot, error) {
	return d.importWith(ctx, snap, func(ctx context.Context, key *[32]byte) (info snapshotstore.StateInfo, err error) {
		draft, err := d.cfg.Objects.NewDraft(key)
		if err != nil {
			return info, err
		}
		defer draft.Close()
		if info, err = draft.Import(ctx, from, opts); err == nil { // read to the end, because the sender may still report a wrong checksum
			_, err = io.Copy(io.Discard, from)
		}
		return info, err
	})
}

// ImportDir is like Import for the files in a directory, to which nothing writes.
func (d *Store) ImportDir(ctx context.Context, snap state.Snapshot, dir string) (state.Snapshot, error) {
	return d.importWith(ctx, snap, func(ctx context.Context, key *[32]byte) (snapshotstore.StateInfo, error) {
		return d.cfg.Objects.PutState(ctx, dir, snapshotstore.StateOptions{NoCache: true, Quiet: true, Key: key})
	})
}

// ImportSnapshot is like Import for the files of another service's snapshot, which must be in reach.
func (d *Store) ImportSnapshot(ctx context.Context, snap, from state.Snapshot, owners archive.OwnerMap) (state.Snapshot, error) {
	return d.importWith(ctx, snap, func(ctx context.Context, key *[32]byte) (snapshotstore.StateInfo, error) {
		r, w := io.Pipe()
		var exporting sync.WaitGroup
		defer exporting.Wait()
		exporting.Go(func() { w.CloseWithError(d.Export(ctx, from, "", w)) })
		unlimited := snapshotstore.Limits{Entries: math.MaxUint64, Files: math.MaxUint64, Bytes: math.MaxUint64} // the tree was accepted when it was first stored
		info, err := d.cfg.Objects.ImportTar(ctx, r, snapshotstore.ImportOptions{Foreign: true, Owners: owners, Key: key, Limits: unlimited})
		r.CloseWithError(err)
		return info, err
	})
}

// importWith has put store the content of snap under its service's key, within the disk's budget.
func (d *Store) importWith(ctx context.Context, snap state.Snapshot, put func(context.Context, *[32]byte) (snapshotstore.StateInfo, error)) (state.Snapshot, error) {
	key, err := d.Key(ctx, snap.CustodyKey())
	if err != nil {
		return snap, err
	}
	err = runWithinDiskBudget(ctx, d.cfg.Objects.Dir(), nil, func(ctx context.Context) error {
		info, err := put(ctx, key)
		snap.ID, snap.Size, snap.Stored, snap.Files = info.Root.String(), int64(info.Bytes), int64(info.Stored), int64(info.Files) //nolint:gosec // sizes of files
		return err
	})
	snap.Ownership, snap.Encrypted = true, key != nil
	return snap, err
}

// UnpackInto writes the files of a snapshot that is in reach into a new directory.
func (d *Store) UnpackInto(ctx context.Context, snap state.Snapshot, dir string) error {
	_, err := d.restore(ctx, snap, dir, false)
	return err
}
