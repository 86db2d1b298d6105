package data

import (
	"context"
	"io"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
)

// Import stores a tar archive as the content of snap, within the disk's budget. The caller adds the result to the catalogue.
func (d *Store) Import(ctx context.Context, snap state.Snapshot, from io.Reader, opts archive.Options) (state.Snapshot, error) {
	key, err := d.Key(ctx, snap.CustodyKey())
	if err != nil {
		return snap, err
	}
	draft, err := d.cfg.Objects.NewDraft(key)
	if err != nil {
		return snap, err
	}
	defer draft.Close()
	err = runWithinDiskBudget(ctx, d.cfg.Objects.Dir(), nil, func(ctx context.Context) error {
		info, err := draft.Import(ctx, from, opts)
		snap.ID, snap.Size, snap.Stored, snap.Files = info.Root.String(), int64(info.Bytes), int64(info.Stored), int64(info.Files)
		if err == nil { // read to the end, because the sender may still report a wrong checksum
			_, err = io.Copy(io.Discard, from)
		}
		return err
	})
	snap.Ownership, snap.Encrypted = true, key != nil
	return snap, err
}
