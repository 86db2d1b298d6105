package data

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Loaded is what loading a state took.
type Loaded struct {
	Written uint64 // bytes
	Took    time.Duration
	// Replaced is set with an error if the previous state has already been overwritten.
	Replaced bool
}

// Load replaces the state of a stopped target with a stored snapshot, and verifies the result.
// A host path is changed in place, and so are plain files with no room beside them, so the caller must have saved them.
func (d *Store) Load(ctx context.Context, t Target, snap state.Snapshot) (Loaded, error) {
	if snap.AwaitsRecovery() && t.Instance.Type == types.Volume {
		return Loaded{}, fmt.Errorf("snapshot %d is an intermediate copy of a database server's snapshot: restore the original snapshot instead", snap.Generation)
	}
	defer d.stages.Lock(string(t.Stage))()
	if t.Instance.HostPath != "" {
		return d.loadHostPath(ctx, t, snap)
	}
	err := d.beginInPlaceRestoreIfNeeded(ctx, t, snap)
	var l Loaded
	if err == nil {
		l, err = d.load(ctx, t, snap)
	}
	if !t.Stage.InPlace() {
		return l, err
	}
	return d.endInPlaceRestore(ctx, t, snap, l, err)
}

func (d *Store) load(ctx context.Context, t Target, snap state.Snapshot) (Loaded, error) {
	began := time.Now()
	p, written, err := d.unpack(ctx, t, snap)
	if err == nil && !t.At.IsZero() {
		err = setRecoveryTarget(p, t.At)
	}
	if err != nil {
		return Loaded{}, err
	}
	previous := t.Stage.UntouchedSince()
	if err := t.Stage.Touch(); err != nil {
		return Loaded{}, err
	}
	if err := t.Module.Load(ctx, t.Instance, p); err != nil {
		if ctx.Err() == nil { // a module that fails keeps the previous data, but one that is interrupted may have replaced it
			t.Stage.MarkUntouched(previous)
		}
		return Loaded{}, err
	}
	if err := t.Module.Verify(ctx, t.Instance, p); err != nil {
		return Loaded{Replaced: true}, err
	}
	return Loaded{Written: written, Took: time.Since(began)}, nil
}

// unpack writes a stored snapshot into the stage of a target.
func (d *Store) unpack(ctx context.Context, t Target, snap state.Snapshot) (p activate.Payload, written uint64, err error) {
	dir, err := t.Stage.path("state")
	if err != nil {
		return p, 0, err
	}
	if !hasWarmCopy(dir) && !t.Stage.InPlace() { // all of it will be written; an estimate must not prevent the return to files that did fit
		if err := d.RoomFor(ctx, t.Stage, snap); err != nil {
			return p, 0, err
		}
	}
	written, err = d.restore(ctx, snap, dir, t.Stage.InPlace())
	if err != nil {
		return p, 0, err
	}
	if types.Of(t.Instance.Type).HasLogin() { // the agent itself reads the dump of a database on a server
		if err := onlyFiles(dir); err != nil {
			return p, 0, err
		}
	}
	facts, err := d.readFacts(ctx, t.Stage, snap.Facts)
	if err != nil {
		return p, 0, err
	}
	return activate.Payload{Dir: dir, Facts: facts, Ownership: snap.Ownership, Server: snap.Server, Schema: snap.Schema,
		Arrives: snap.Node != d.cfg.Node && !t.Instance.Known, Omit: t.Omit, Salvage: t.Salvage}, written, nil
}

// onlyFiles refuses links, which could lead to files of this machine, and pipes, which would never end.
func onlyFiles(dir string) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && !e.Type().IsRegular() {
			err = fmt.Errorf("%q in the snapshot is not a regular file", name)
		}
		return err
	})
}

// RoomFor returns an error that is disk.IsFull if there is no room to unpack a stored snapshot in a stage, beside the
// present state.
func (d *Store) RoomFor(ctx context.Context, stage Stage, snap state.Snapshot) error {
	dir, err := stage.path("")
	if err != nil {
		return err
	}
	return disk.RoomForFiles(dir, d.spaceIn(ctx, stage, snap))
}

// LayOut unpacks a stored snapshot into a stage in advance, so that Load has little to write while the service is
// stopped.
func (d *Store) LayOut(ctx context.Context, stage Stage, snap state.Snapshot) {
	defer d.stages.Lock(string(stage))()
	dir, err := stage.path("state")
	if err == nil {
		_, err = d.write(ctx, snap, dir, snapshotstore.RestoreOptions{Warm: true})
	}
	if err != nil { // Load begins anew, and tells what is wrong
		d.cfg.Log.Info("cannot unpack a snapshot in advance", "service", snap.Service, "err", err)
	}
}

// maySparse is the size from which a state is searched for holes. The files of machines and databases may look larger than any
// disk.
const maySparse = 1 << 20

// Room is how many bytes a snapshot that is in the store takes on a disk.
func (d *Store) Room(ctx context.Context, snap state.Snapshot) int64 {
	id, err := snapshotstore.ParseID(snap.ID)
	if err != nil || snap.Size < maySparse {
		return snap.Size
	}
	room, _, err := d.cfg.Objects.StateSpace(ctx, id, 1)
	if err != nil {
		return snap.Size // the snapshot's next reader says what is wrong with it
	}
	return int64(room)
}

// spaceIn is like Room, but counts inodes too, and whole blocks of the stage's file system.
func (d *Store) spaceIn(ctx context.Context, stage Stage, snap state.Snapshot) budget.Amount {
	space, _ := disk.SpaceAt(string(stage)) // the check for room reports the error
	if id, err := snapshotstore.ParseID(snap.ID); err == nil {
		if bytes, inodes, err := d.cfg.Objects.StateSpace(ctx, id, uint64(max(space.Block, 1))); err == nil {
			return budget.Amount{Bytes: int64(bytes), Inodes: int64(inodes)}
		}
	}
	return budget.Amount{Bytes: snap.Size, Inodes: snap.Files} // the snapshot's next reader says what is wrong with it
}

// hasWarmCopy reports whether the store has prepared a directory beside dir.
func hasWarmCopy(dir string) bool {
	_, err := os.Lstat(filepath.Join(filepath.Dir(dir), warmCopyDirName))
	return err == nil
}

// restore writes a snapshot into dir and verifies it. It skips the verification if most data came from a warm copy,
// which was verified earlier, unless that was the state itself.
func (d *Store) restore(ctx context.Context, snap state.Snapshot, dir string, inPlace bool) (written uint64, err error) {
	id, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return 0, err
	}
	info, err := d.write(ctx, snap, dir, snapshotstore.RestoreOptions{Discard: true})
	if whole, looked := d.cfg.Objects.HasTree(ctx, id); err != nil && looked == nil && !whole && !d.isOnRemote(snap) { // reading found damage: others may have it
		d.cfg.Log.Warn("this node's copy of a snapshot is damaged", "service", snap.Service, "generation", snap.Generation, "err", err)
		if err = d.cfg.Fetch(ctx, snap.ID, snapshotstore.FetchOptions{}); err == nil {
			err = d.fetchFacts(ctx, snap)
		}
		if err == nil {
			info, err = d.write(ctx, snap, dir, snapshotstore.RestoreOptions{Discard: true})
		}
	}
	if err != nil || !inPlace && info.Reused > 0 && info.Written <= info.Bytes/4 {
		return info.Written, err
	}
	diffs, err := d.cfg.Objects.VerifyState(ctx, id, dir, snapshotstore.VerifyOptions{Most: 3})
	if err == nil && len(diffs) > 0 {
		err = fmt.Errorf("the restored files differ from the snapshot: %v", diffs)
	}
	return info.Written, err
}

func (d *Store) write(ctx context.Context, snap state.Snapshot, dir string, opts snapshotstore.RestoreOptions) (info snapshotstore.RestoreInfo, err error) {
	err = d.readSnapshot(ctx, snap, func(from snapshotstore.Contents, root snapshotstore.ID) (err error) {
		info, err = from.RestoreState(ctx, root, dir, opts)
		return err
	})
	return info, err
}

// Warm fetches a copy of a state that is still changing elsewhere, and unpacks it into a stage for a later Load. If
// there is no room, the error satisfies disk.IsFull.
func (d *Store) Warm(ctx context.Context, s *state.State, snap state.Snapshot, stage Stage) error {
	return d.warmWith(ctx, s, snap, stage, d.bytesToReceive(ctx, s, snap, stage))
}

// MakeRoomToReceive is the first step of Warm, for data of which only the size is known.
func (d *Store) MakeRoomToReceive(ctx context.Context, s *state.State, snap state.Snapshot, stage Stage) error {
	return d.makeRoomInStage(ctx, stage, budget.Amount{Bytes: d.bytesToReceive(ctx, s, snap, stage), Inodes: snap.Files})
}

func (d *Store) bytesToReceive(ctx context.Context, s *state.State, snap state.Snapshot, stage Stage) int64 {
	need := snap.Size // as files; those of an earlier copy go as these come
	if !d.holdsAny(s, snap) && snap.Remote == "" {
		need *= 2 // in the store
	}
	if snap.Remote != "" { // there may be no room for more than one copy
		need -= disk.Used(ctx, string(stage))
	}
	return need
}

// makeRoomInStage frees space for files in a stage, or fails. Those that it has already are subtracted from the inodes.
func (d *Store) makeRoomInStage(ctx context.Context, stage Stage, need budget.Amount) error {
	if _, err := stage.path(""); err != nil {
		return err
	}
	if disk.Same(string(stage), d.cfg.Objects.Dir()) {
		d.makeRoomOnDisk(ctx, need.Bytes)
	}
	need.Inodes -= disk.Measure(ctx, string(stage)).Inodes
	return disk.RoomForFiles(string(stage), need)
}

// warmWith needs so many bytes at the stage.
func (d *Store) warmWith(ctx context.Context, s *state.State, snap state.Snapshot, stage Stage, need int64) error {
	dir, err := stage.path("state")
	if err != nil {
		return err
	}
	if err := d.makeRoomInStage(ctx, stage, budget.Amount{Bytes: need, Inodes: snap.Files}); err != nil {
		return err
	}
	defer d.cfg.Objects.Hold().Release() // State does not know this copy
	if err := d.Reach(ctx, s, snap); err != nil {
		return err
	}
	defer d.stages.Lock(string(stage))()
	_, err = d.write(ctx, snap, dir, snapshotstore.RestoreOptions{Warm: true})
	return err
}

// holdsAny reports whether a snapshot of the same state is in this node's store: the next one differs little from it.
func (d *Store) holdsAny(s *state.State, of state.Snapshot) bool {
	_, ok := s.NewestSnapshot(state.CustodyKey(of.System, of.Service, of.Container), func(snap state.Snapshot) bool {
		return slices.Contains(snap.Holders, d.cfg.Node)
	})
	return ok
}
