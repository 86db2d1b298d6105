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
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	// fastestWrite is in bytes a millisecond. With it, the room that is left says how soon to look again.
	fastestWrite        = 2 << 20
	leastLook, mostLook = 5 * time.Millisecond, 250 * time.Millisecond
)

// withinBudget ends work before it takes the services' part of the disk at dir. wrote, unless it is nil, tells whether the work
// is what fills the disk.
func withinBudget(ctx context.Context, dir string, wrote func() bool, work func(context.Context) error) error {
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
				cancel(overdrawn(taken, before.Free))
			}
			wait.For(working, min(max(time.Duration(now.Budget()/fastestWrite)*time.Millisecond, leastLook), mostLook))
		}
	}()
	err = work(working)
	if cause := context.Cause(working); err != nil && disk.IsFull(cause) {
		return cause
	}
	return err
}

func overdrawn(taken, free int64) error {
	return fmt.Errorf("the snapshot needs more than the %s that it may use of the %s of free disk space; see isonomia df: %w",
		units.Bytes(taken), units.Bytes(free), syscall.ENOSPC)
}

// admit refuses work of at least so many bytes if they do not fit into the budget. History gives way first, unless even an
// empty store would leave too little.
func (d *Store) admit(ctx context.Context, dir string, bytes int64) error {
	space, err := disk.SpaceAt(dir)
	if err != nil || space.Disk().Admits(bytes) {
		return err
	}
	if bytes <= d.mostRoom(space) {
		d.makeRoom(ctx, bytes)
	}
	if err := disk.WithinBudget(dir, bytes); err != nil {
		return fmt.Errorf("at least %w; see isonomia df", err)
	}
	return nil
}

// mostRoom returns the budget that an empty store would leave.
func (d *Store) mostRoom(space disk.Space) int64 {
	return max(space.Budget()+d.cfg.Objects.Stats().Disk, budget.Small)
}

// roomForFiles is admit for the snapshot of a directory that fits only if it compresses well.
func (d *Store) roomForFiles(ctx context.Context, t Target, space disk.Space, dir string) error {
	component := t.Spec.CustodyKey()
	key, err := d.Key(ctx, component)
	if err != nil {
		return err
	}
	need, err := d.cfg.Objects.Measure(ctx, dir, snapshotstore.StateOptions{Name: component, CacheDir: t.scanCache(), Key: key}, d.mostRoom(space))
	if err != nil {
		return err
	}
	if err := d.admit(ctx, d.cfg.Objects.Dir(), need); err != nil {
		return withoutRemote(fmt.Errorf("a second copy of the data (%s) does not fit on the disk: %w", units.Bytes(disk.Used(ctx, dir)), err))
	}
	return nil
}

// dumpWithinBudget has a module dump a state that is in use.
func (d *Store) dumpWithinBudget(ctx context.Context, s *state.State, t Target, dir string) (p activate.Payload, err error) {
	if module, ok := t.Module.(activate.DumpSizer); ok {
		if err := d.admit(ctx, dir, module.LeastDump(t.Instance)); err != nil {
			return p, fmt.Errorf("the dump does not fit on the disk: %w, and free some disk space", err)
		}
	}
	if last, ok := s.NewestSnapshot(t.Spec.CustodyKey(), nil); ok && !types.HasPlainFiles(last.Type) {
		d.makeRoom(ctx, last.Size)
	}
	err = withinBudget(ctx, dir, func() bool { return hasFiles(dir) }, func(ctx context.Context) (err error) {
		p, err = t.Module.Dump(ctx, t.Instance, dir, false)
		return err
	})
	return p, err
}

// DumpUnhurried is Dump for a stopped state that no service waits for. It leaves the services their part of the disk.
func (d *Store) DumpUnhurried(ctx context.Context, s *state.State, t Target) (out Dumped, err error) {
	err = withinBudget(ctx, d.cfg.Objects.Dir(), nil, func(ctx context.Context) (err error) {
		out, err = d.Dump(ctx, s, t, Ended)
		return err
	})
	if disk.IsFull(err) {
		d.makeRoom(ctx, budget.Small) // frees what it has left
	}
	return out, err
}

// putHere is put for this node's store. A move or a restore waits for a stopped state, so that may use the services' part of the disk.
func (d *Store) putHere(ctx context.Context, s *state.State, t Target, p source, users Users, here destination) (out Dumped, err error) {
	if users == Ended {
		return d.put(ctx, s, t, p, users, here)
	}
	err = withinBudget(ctx, string(t.dumps()), nil, func(ctx context.Context) (err error) {
		out, err = d.put(ctx, s, t, p, users, here)
		return err
	})
	return out, err
}

func (d *Store) makeRoom(ctx context.Context, bytes int64) {
	if d.cfg.MakeRoom != nil {
		d.cfg.MakeRoom(ctx, bytes)
	}
}

// hasFiles is false for a module that gives its own directory as the dump.
func hasFiles(dir string) bool {
	entries, _ := os.ReadDir(dir) // the dump meets that error too
	return len(entries) > 0
}
