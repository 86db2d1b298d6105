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
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// fileOverhead is the average disk space that a file takes beyond its size: an inode, and half a block.
const fileOverhead = 3 << 10

// Mirror has the additional parts of a Target whose data is on a mirrored disk.
type Mirror struct {
	// Dumps is a stage on the node's own disk, for temporary files that need not be replicated over the network.
	Dumps Stage
	// MakeRoom grows the mirrored disk until the given number of additional bytes fit.
	MakeRoom func(ctx context.Context, bytes int64) error
}

func (t Target) dumpStage() Stage {
	if t.Mirror != nil {
		return t.Mirror.Dumps
	}
	return t.Stage
}

// growMirrorFor grows the target's mirror, if it has one, so that its stage can take this many bytes and files.
func (t Target) growMirrorFor(ctx context.Context, bytes, files int64) error {
	if t.Mirror == nil {
		return nil
	}
	space, err := disk.SpaceAt(filepath.Dir(t.Instance.StateDir))
	if err != nil {
		return err
	}
	return t.Mirror.MakeRoom(ctx, bytes+files*fileOverhead+budget.NodeReserve(space.Size+bytes)-disk.Used(ctx, string(t.Stage)))
}

// WarmFor unpacks a snapshot ahead of a load, like Warm, but also for a target on a mirror, and for a snapshot that this node took itself.
func (d *Store) WarmFor(ctx context.Context, s *state.State, snap state.Snapshot, t Target) error {
	if t.Mirror == nil && snap.Node != d.cfg.Node {
		return d.Warm(ctx, s, snap, t.Stage)
	}
	if err := t.growMirrorFor(ctx, snap.Size, snap.Files); err != nil {
		return err
	}
	return d.warmWith(ctx, s, snap, t.Stage, snap.Size-disk.Used(ctx, string(t.Stage)))
}

// HasWarmCopy reports whether the stage has files that were unpacked in advance of a load.
func (s Stage) HasWarmCopy() bool { return hasWarmCopy(filepath.Join(string(s), "state")) }

// SweepStage calls Stage.Sweep under the stage's lock, so it is safe while other work is running.
func (d *Store) SweepStage(stage Stage) error {
	defer d.stages.Lock(string(stage))()
	return stage.Sweep()
}

// ForgetScans deletes the scan cache of a stage on a mirror, so that the next dump reads every file.
func (s Stage) ForgetScans() error { return os.RemoveAll(filepath.Join(string(s), scansDir)) }

// scanCacheDir returns the directory for snapshotstore.StateOptions.CacheDir. It is on the mirror, so that after a failover the next node need not read
// all files.
func (t Target) scanCacheDir() string {
	if t.Mirror == nil || !types.HasPlainFiles(t.Instance.Type) {
		return ""
	}
	dir := filepath.Join(string(t.Stage), scansDir)
	_ = os.MkdirAll(dir, 0o700) // if this directory cannot be made, the snapshot reads every file
	return dir
}

// Overwriting a block that a snapshot has cloned takes a new block. A mirror grows on demand, so it need not have space for all such blocks in
// advance.
const (
	freeSpaceToClone = 256 << 20
	// minMirrorFreeSpace is the free space below which a snapshot is aborted, because the mirror does not grow as fast as its cloned blocks are
	// overwritten.
	minMirrorFreeSpace = 64 << 20
)

// withMirrorSpaceLimit returns a context that is cancelled before a snapshot's cloned files fill the target's mirror.
func (t Target) withMirrorSpaceLimit(ctx context.Context) (_ context.Context, done func()) {
	if t.Mirror == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for hadRoom := false; ctx.Err() == nil; wait.For(ctx, maxDiskCheckInterval/5) {
			space, err := disk.SpaceAt(t.Instance.StateDir)
			if err == nil && hadRoom && space.Free < minMirrorFreeSpace {
				cancel(fmt.Errorf("the mirrored disk has no space to keep the blocks that are overwritten during the snapshot; see isonomia df: %w", syscall.ENOSPC))
			}
			hadRoom = space.Free >= minMirrorFreeSpace
		}
	}()
	return ctx, func() { cancel(nil) }
}
