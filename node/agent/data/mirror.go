package data

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// fileOverhead is the room that a file takes beyond its size, on average: an inode, and half a block.
const fileOverhead = 3 << 10

// Mirror is what sets a state apart that lies on a mirrored disk.
type Mirror struct {
	// Dumps is a stage on the store's disk, for what need not cross the network.
	Dumps Stage
	// MakeRoom grows the disk until so many more bytes fit.
	MakeRoom func(ctx context.Context, bytes int64) error
}

// dumps returns the stage for the way into the store.
func (t Target) dumps() Stage {
	if t.Mirror != nil {
		return t.Mirror.Dumps
	}
	return t.Stage
}

// growFor makes room on a target's mirror, if it has one, for files of so many bytes in its stage.
func (t Target) growFor(ctx context.Context, bytes, files int64) error {
	if t.Mirror == nil {
		return nil
	}
	space, err := disk.SpaceAt(filepath.Dir(t.Instance.StateDir))
	if err != nil {
		return err
	}
	return t.Mirror.MakeRoom(ctx, bytes+files*fileOverhead+budget.NodeReserve(space.Size+bytes)-disk.Used(ctx, string(t.Stage)))
}

// WarmFor is Warm for a target that may lie on a mirror, and for a copy that this node may have made.
func (d *Store) WarmFor(ctx context.Context, s *state.State, snap state.Snapshot, t Target) error {
	if t.Mirror == nil && snap.Node != d.cfg.Node {
		return d.Warm(ctx, s, snap, t.Stage)
	}
	if err := t.growFor(ctx, snap.Size, snap.Files); err != nil {
		return err
	}
	return d.warmWith(ctx, s, snap, t.Stage, snap.Size-disk.Used(ctx, string(t.Stage)))
}

// HasWarmCopy reports whether files are laid out for a load.
func (s Stage) HasWarmCopy() bool { return hasWarmCopy(filepath.Join(string(s), "state")) }

// SweepStage is Stage.Sweep while other work may be under way.
func (d *Store) SweepStage(stage Stage) error {
	defer d.stages.Lock(string(stage))()
	return stage.Sweep()
}

// ForgetScans makes the next dump from a stage on a mirror read every file.
func (s Stage) ForgetScans() error { return os.RemoveAll(filepath.Join(string(s), scansDir)) }

// scanCache returns snapshotstore.StateOptions.CacheDir. On the mirror it spares the next node the reading of all files.
func (t Target) scanCache() string {
	if t.Mirror == nil || !types.HasPlainFiles(t.Instance.Type) {
		return ""
	}
	dir := filepath.Join(string(t.Stage), scansDir)
	_ = os.MkdirAll(dir, 0o700) // without it every file is read
	return dir
}

// Overwriting a cloned block takes a new one. A mirror grows for those, so it need not have room for them all beforehand.
const (
	roomToClone = 256 << 20
	// leastRoom ends a snapshot whose clones the disk has not kept up with.
	leastRoom = 64 << 20
)

// sparing returns a context that ends before clones fill a target's mirror.
func (t Target) sparing(ctx context.Context) (_ context.Context, done func()) {
	if t.Mirror == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for hadRoom := false; ctx.Err() == nil; wait.For(ctx, mostLook/5) {
			space, err := disk.SpaceAt(t.Instance.StateDir)
			if err == nil && hadRoom && space.Free < leastRoom {
				cancel(fmt.Errorf("the mirrored disk has no space to keep the blocks that are overwritten during the snapshot; see isonomia df: %w", syscall.ENOSPC))
			}
			hadRoom = space.Free >= leastRoom
		}
	}()
	return ctx, func() { cancel(nil) }
}
