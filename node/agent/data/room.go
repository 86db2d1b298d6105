package data

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	// maxWriteRate is the assumed top speed of a disk in bytes per millisecond. With the free space, it determines how soon the disk is checked
	// again.
	maxWriteRate                               = 2 << 20
	minDiskCheckInterval, maxDiskCheckInterval = 5 * time.Millisecond, 250 * time.Millisecond
)

// runWithinDiskBudget cancels work before it uses the disk space at dir that is reserved for services. wrote, if not nil, reports whether this work is what
// fills the disk.
func runWithinDiskBudget(ctx context.Context, dir string, wrote func() bool, work func(context.Context) error) error {
	before, err := disk.SpaceAt(dir)
	if err != nil {
		return err
	}
	working, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for working.Err() == nil {
			now, err := disk.SpaceAt(dir)
			if taken := before.Free - now.Free; err == nil && now.Disk().Overdrawn(taken) && (wrote == nil || wrote()) {
				cancel(overBudgetError(taken, before.Free))
			}
			wait.For(working, min(max(time.Duration(now.Budget()/maxWriteRate)*time.Millisecond, minDiskCheckInterval), maxDiskCheckInterval))
		}
	}()
	err = work(working)
	if cause := context.Cause(working); err != nil && disk.IsFull(cause) {
		return cause
	}
	return err
}

func overBudgetError(taken, free int64) error {
	return fmt.Errorf("the snapshot needs more than the %s that it may use of the %s of free disk space; see isonomia df: %w",
		units.Bytes(taken), units.Bytes(free), syscall.ENOSPC)
}

// reserveSpace returns an error if the given bytes do not fit into the disk's budget. It first evicts old snapshots, unless even an empty store would
// leave too little space.
func (d *Store) reserveSpace(ctx context.Context, dir string, bytes int64) error {
	space, err := disk.SpaceAt(dir)
	if err != nil || space.Disk().Admits(bytes) {
		return err
	}
	if bytes <= d.budgetWithEmptyStore(space) {
		d.makeRoomOnDisk(ctx, bytes)
	}
	if err := disk.WithinBudget(dir, bytes); err != nil {
		return fmt.Errorf("at least %w; see isonomia df", err)
	}
	return nil
}

func (d *Store) budgetWithEmptyStore(space disk.Space) int64 {
	return max(space.Budget()+d.cfg.Objects.Stats().Disk, budget.Small)
}

// reserveSpaceForFiles is like reserveSpace, for the snapshot of a directory that fits only if it compresses well. It measures the compressed size first.
func (d *Store) reserveSpaceForFiles(ctx context.Context, t Target, space disk.Space, p activate.Payload) error {
	component := t.Spec.CustodyKey()
	key, err := d.Key(ctx, component)
	if err != nil {
		return err
	}
	need, err := d.cfg.Objects.Measure(ctx, p.Dir, snapshotstore.StateOptions{Name: component, HostPath: p.HostPath, CacheDir: t.scanCacheDir(), Key: key}, d.budgetWithEmptyStore(space))
	if err != nil {
		return err
	}
	if err := d.reserveSpace(ctx, d.cfg.Objects.Dir(), need); err != nil {
		return addBackupRemoteHint(fmt.Errorf("a second copy of the data (%s) does not fit on the disk: %w", units.Bytes(disk.Used(ctx, p.Dir)), err))
	}
	return nil
}

func (d *Store) dumpWithinBudget(ctx context.Context, s *state.State, t Target, dir string) (p activate.Payload, err error) {
	if module, ok := t.Module.(activate.DumpSizer); ok {
		if err := d.reserveSpace(ctx, dir, module.LeastDump(t.Instance)); err != nil {
			return p, fmt.Errorf("the dump does not fit on the disk: %w, and free some disk space", err)
		}
	}
	if last, ok := s.NewestSnapshot(t.Spec.CustodyKey(), nil); ok && !types.HasPlainFiles(last.Type) {
		d.makeRoomOnDisk(ctx, last.Size)
	}
	err = runWithinDiskBudget(ctx, dir, func() bool { return hasFiles(dir) }, func(ctx context.Context) (err error) {
		p, err = t.Module.Dump(ctx, t.Instance, dir, false)
		return err
	})
	return p, err
}

// DumpUnhurried is like Dump, for stopped data that no service is waiting for. It does not use the disk space that is reserved for services.
func (d *Store) DumpUnhurried(ctx context.Context, s *state.State, t Target) (out Dumped, err error) {
	err = runWithinDiskBudget(ctx, d.cfg.Objects.Dir(), nil, func(ctx context.Context) (err error) {
		out, err = d.Dump(ctx, s, t, Ended)
		return err
	})
	if disk.IsFull(err) {
		d.makeRoomOnDisk(ctx, budget.Small) // frees what the failed attempt left in the snapshot store
	}
	return out, err
}

// storeDumpLocally calls put for this node's store. Stopped data may use the space reserved for services, because a move or a restore is waiting for it.
func (d *Store) storeDumpLocally(ctx context.Context, s *state.State, t Target, p dumpSource, users Users, here snapshotDestination) (out Dumped, err error) {
	if users == Ended {
		return d.put(ctx, s, t, p, users, here)
	}
	err = runWithinDiskBudget(ctx, string(t.dumpStage()), nil, func(ctx context.Context) (err error) {
		out, err = d.put(ctx, s, t, p, users, here)
		return err
	})
	return out, err
}

func (d *Store) makeRoomOnDisk(ctx context.Context, bytes int64) {
	if d.cfg.MakeRoom != nil {
		d.cfg.MakeRoom(ctx, bytes)
	}
}

// hasFiles reports whether a dump directory has entries. It stays empty if the module offers its own data directory as the dump.
func hasFiles(dir string) bool {
	entries, _ := os.ReadDir(dir) // an unreadable directory is reported by the dump itself
	return len(entries) > 0
}
