package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// If there is no space for two copies, a restore works in place: the service's own data directory becomes the warm copy, and only the differences are
// written. The directory is missing meanwhile, so no service can start on half-restored data.

const (
	inPlaceRestoreMarkerFile = "in-place"
	warmCopyDirName          = ".state.warm" // the directory in which the snapshot store unpacks a snapshot in advance, for STAGE/state
)

// InPlace reports whether an unfinished in-place restore has taken the service's files. In that case there is no previous data to return to.
func (s Stage) InPlace() bool {
	_, err := os.Lstat(filepath.Join(string(s), inPlaceRestoreMarkerFile))
	return err == nil
}

// resumeInPlaceFiles makes the files of an in-place restore the warm copy again, if the restore was interrupted while it handed them to the module.
func (t Target) resumeInPlaceFiles() {
	if t.Stage.InPlace() {
		for _, dir := range []string{filepath.Join(string(t.Stage), "state"), statedir.Incoming(t.Instance.StateDir, !types.Runs(t.Instance.Type))} {
			_ = os.Rename(dir, filepath.Join(string(t.Stage), warmCopyDirName)) // usually the directory does not exist
		}
	}
}

// PrepareLoad does as much of a Load as is possible while the service runs. Call Reach first. inPlace says that the restore will overwrite the
// present files. If space is lacking even then, the error satisfies disk.IsFull.
func (d *Store) PrepareLoad(ctx context.Context, t Target, snap state.Snapshot) (inPlace bool, err error) {
	if t.Instance.HostPath != "" {
		if _, err := d.CompareHostPath(ctx, t, snap); err != nil {
			return true, err
		}
	} else if !t.Stage.InPlace() {
		if inPlace, err = d.needsInPlaceRestore(ctx, t, snap); err != nil {
			return false, err
		} else if !inPlace {
			d.LayOut(ctx, t.Stage, snap)
			return false, nil
		}
	}
	if err := d.checkChunkHashes(ctx, snap); err != nil {
		return true, err
	}
	d.readThrough.Store(t.Stage, snap.ID)
	return true, nil
}

func (d *Store) needsInPlaceRestore(ctx context.Context, t Target, snap state.Snapshot) (bool, error) {
	stage, err := t.Stage.path("")
	if err != nil {
		return false, err
	}
	need := d.spaceIn(ctx, t.Stage, snap)
	cramped := t.growMirrorFor(ctx, need.Bytes, snap.Files)
	if err := disk.RoomForFiles(stage, need); !disk.IsFull(err) {
		return false, err
	}
	growth := need
	if types.HasPlainFiles(t.Instance.Type) && disk.Same(t.Instance.StateDir, stage) {
		growth = need.Beyond(disk.Measure(ctx, t.Instance.StateDir))
	}
	d.makeRoomOnDisk(ctx, growth.Bytes)
	if disk.RoomForFiles(stage, need) == nil {
		return false, nil
	}
	if cramped != nil {
		cramped = t.growMirrorFor(ctx, growth.Bytes, 0)
	}
	if err := disk.RoomForFiles(stage, growth); err != nil {
		return true, cmp.Or(cramped, err)
	}
	return true, nil
}

// beginInPlaceRestoreIfNeeded begins an in-place restore if there is no space for two copies. Before that, it makes sure that the whole snapshot is
// readable.
func (d *Store) beginInPlaceRestoreIfNeeded(ctx context.Context, t Target, snap state.Snapshot) error {
	whole, _ := d.readThrough.LoadAndDelete(t.Stage)
	dir, err := t.Stage.path("state")
	if err != nil {
		return err
	}
	t.resumeInPlaceFiles()
	if hasWarmCopy(dir) && (whole != snap.ID || t.Stage.InPlace()) {
		return nil
	}
	warm := filepath.Join(string(t.Stage), warmCopyDirName)
	for _, left := range []string{warm, dir} {
		if err := statedir.Remove(left); err != nil {
			return err
		}
	}
	if needed, err := d.needsInPlaceRestore(ctx, t, snap); err != nil || !needed {
		return err
	}
	if whole != snap.ID {
		if err := d.checkChunkHashes(ctx, snap); err != nil {
			return err
		}
	}
	present, err := t.Module.Dump(ctx, t.Instance, "", true) // this dump fails while the service's files are in use
	if err != nil {
		return err
	}
	return t.Stage.adoptAsWarmCopy(present.Dir)
}

// adoptAsWarmCopy moves a service's data directory into the stage, where it becomes the warm copy of an in-place restore.
func (s Stage) adoptAsWarmCopy(files string) error {
	warm, begun := filepath.Join(string(s), warmCopyDirName), s.InPlace()
	if err := s.Touch(); err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(string(s), inPlaceRestoreMarkerFile), nil, 0o600); err != nil {
		return err
	}
	if err := os.Rename(files, warm); err != nil && begun {
		return err
	} else if err != nil {
		return errors.Join(err, s.endInPlaceRestore())
	}
	if err := errors.Join(durable.SyncDir(string(s)), durable.SyncDir(filepath.Dir(files))); err != nil {
		return err
	}
	return statedir.Unmark(warm)
}

func (s Stage) endInPlaceRestore() error {
	if err := os.Remove(filepath.Join(string(s), inPlaceRestoreMarkerFile)); err != nil {
		return err
	}
	return durable.SyncDir(string(s))
}

// endInPlaceRestore completes an in-place Load, whose first attempt returned l and err.
func (d *Store) endInPlaceRestore(ctx context.Context, t Target, snap state.Snapshot, l Loaded, err error) (Loaded, error) {
	warm := filepath.Join(string(t.Stage), warmCopyDirName)
	defer t.resumeInPlaceFiles()
	if disk.IsFull(err) || errors.Is(err, os.ErrPermission) { // retry in an empty directory: new files were written before old ones were deleted, or a file is protected
		if err = d.checkChunkHashes(ctx, snap); err == nil {
			err = statedir.Remove(warm)
		}
		if err == nil {
			l, err = d.load(ctx, t, snap)
		}
	}
	if err == nil {
		err = t.Stage.endInPlaceRestore()
	}
	if err != nil {
		return Loaded{Replaced: true}, fmt.Errorf("%w; the restore has already changed some files, which are kept in %s until the restore can continue", err, warm)
	}
	return l, nil
}
