package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// A restore without room for two copies makes the state's own directory the warm copy, so that only the differences are
// written. The state is missing meanwhile, and so no service starts on half of it.

const (
	inPlaceFile = "in-place"
	warmDir     = ".state.warm" // where the store keeps the warm copy of STAGE/state
)

// InPlace reports whether a restore has taken the state's files, and has not ended. There are no previous data to go on with.
func (s Stage) InPlace() bool {
	_, err := os.Lstat(filepath.Join(string(s), inPlaceFile))
	return err == nil
}

// regainFiles makes the files of a restore in place the warm copy again, if it was cut off on their way to the module.
func (t Target) regainFiles() {
	if t.Stage.InPlace() {
		for _, dir := range []string{filepath.Join(string(t.Stage), "state"), statedir.Incoming(t.Instance.StateDir, !types.Runs(t.Instance.Type))} {
			_ = os.Rename(dir, filepath.Join(string(t.Stage), warmDir)) // mostly there is none
		}
	}
}

// PrepareLoad does what it can of a Load while the service runs, after Reach. inPlace says that the present files will be
// changed. The error is disk.IsFull if there is no room even so.
func (d *Store) PrepareLoad(ctx context.Context, t Target, snap state.Snapshot) (inPlace bool, err error) {
	if !t.Stage.InPlace() {
		if inPlace, err = d.needsPlace(ctx, t, snap); err != nil {
			return false, err
		} else if !inPlace {
			d.LayOut(ctx, t.Stage, snap)
			return false, nil
		}
	}
	if err := d.compareAsStream(ctx, snap); err != nil {
		return true, err
	}
	d.readThrough.Store(t.Stage, snap.ID)
	return true, nil
}

// needsPlace reports whether a snapshot fits only in place of the present files.
func (d *Store) needsPlace(ctx context.Context, t Target, snap state.Snapshot) (bool, error) {
	var cramped error
	if t.Mirror != nil {
		cramped = t.growFor(ctx, d.Room(ctx, snap), snap.Files)
	}
	err := d.RoomFor(ctx, t.Stage, snap)
	if !disk.IsFull(err) {
		return false, err
	}
	stage, need := string(t.Stage), d.Room(ctx, snap)
	var present int64
	if types.HasPlainFiles(t.Instance.Type) && disk.Same(t.Instance.StateDir, stage) {
		present = disk.Used(ctx, t.Instance.StateDir)
	}
	d.makeRoom(ctx, need-present)
	if disk.RoomFor(stage, need) == nil {
		return false, nil
	}
	if cramped != nil {
		cramped = t.growFor(ctx, need-present, 0)
	}
	if err := disk.RoomFor(stage, max(need-present, 0)); err != nil {
		return true, cmp.Or(cramped, err)
	}
	return true, nil
}

// makeWay begins a restore in place if it must. The snapshot has been read through by then.
func (d *Store) makeWay(ctx context.Context, t Target, snap state.Snapshot) error {
	whole, _ := d.readThrough.LoadAndDelete(t.Stage)
	dir, err := t.Stage.path("state")
	if err != nil {
		return err
	}
	t.regainFiles()
	if hasWarmCopy(dir) && (whole != snap.ID || t.Stage.InPlace()) {
		return nil
	}
	warm := filepath.Join(string(t.Stage), warmDir)
	for _, left := range []string{warm, dir} {
		if err := statedir.Remove(left); err != nil {
			return err
		}
	}
	if needed, err := d.needsPlace(ctx, t, snap); err != nil || !needed {
		return err
	}
	if whole != snap.ID {
		if err := d.compareAsStream(ctx, snap); err != nil {
			return err
		}
	}
	present, err := t.Module.Dump(ctx, t.Instance, "", true) // fails while they are in use
	if err != nil {
		return err
	}
	return t.Stage.take(present.Dir)
}

// take makes a state's directory the warm copy.
func (s Stage) take(files string) error {
	warm, begun := filepath.Join(string(s), warmDir), s.InPlace()
	if err := durable.WriteFile(filepath.Join(string(s), inPlaceFile), nil, 0o600); err != nil {
		return err
	}
	if err := os.Rename(files, warm); err != nil && begun {
		return err
	} else if err != nil {
		return errors.Join(err, s.endInPlace())
	}
	if err := errors.Join(durable.SyncDir(string(s)), durable.SyncDir(filepath.Dir(files))); err != nil {
		return err
	}
	return statedir.Unmark(warm)
}

func (s Stage) endInPlace() error {
	if err := os.Remove(filepath.Join(string(s), inPlaceFile)); err != nil {
		return err
	}
	return durable.SyncDir(string(s))
}

// endInPlace completes a Load in place, whose first try had the given result.
func (d *Store) endInPlace(ctx context.Context, t Target, snap state.Snapshot, l Loaded, err error) (Loaded, error) {
	warm := filepath.Join(string(t.Stage), warmDir)
	defer t.regainFiles()
	if disk.IsFull(err) || errors.Is(err, os.ErrPermission) { // new files came before the old ones went, or one is protected
		if err = d.compareAsStream(ctx, snap); err == nil {
			err = statedir.Remove(warm)
		}
		if err == nil {
			l, err = d.load(ctx, t, snap)
		}
	}
	if err == nil {
		err = t.Stage.endInPlace()
	}
	if err != nil {
		return Loaded{Replaced: true}, fmt.Errorf("%w; the restore has already changed some files, which are kept in %s until the restore can continue", err, warm)
	}
	return l, nil
}
