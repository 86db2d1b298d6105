package data

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	// A temporary database server needs scratchServerBaseSpace for itself and its log, plus about dumpExpansionFactor times the dump for tables and
	// indexes.
	scratchServerBaseSpace = 300 << 20
	dumpExpansionFactor    = 2
)

// TestRestore restores a snapshot into a temporary target, all of whose files are in its stage. An error means that the snapshot is bad, unless it is
// activate.ErrUntried.
func (d *Store) TestRestore(ctx context.Context, s *state.State, t Target, snap state.Snapshot) error {
	return t.Stage.Try(ctx, 0, func(ctx context.Context) error { return d.testRestore(ctx, s, t, snap) })
}

// CompareAsStream replaces TestRestore for plain files. It reads all files and facts of a snapshot, checks their hashes, and writes nothing.
func (d *Store) CompareAsStream(ctx context.Context, s *state.State, snap state.Snapshot) error {
	if snap.Encrypted {
		if _, err := d.Key(ctx, snap.CustodyKey()); err != nil {
			return activate.Untried(err)
		}
	}
	err := d.Reach(ctx, s, snap)
	if err == nil {
		err = d.checkChunkHashes(ctx, snap)
	}
	if facts, none := snapshotstore.ParseID(snap.Facts); err == nil && none == nil {
		err = d.cfg.Objects.ReadThrough(ctx, facts, nil)
	}
	if Hindered(err) || ctx.Err() != nil || d.isStoredOnOtherNode(snap) {
		return activate.Untried(err)
	}
	return err
}

func (d *Store) isStoredOnOtherNode(snap state.Snapshot) bool {
	return slices.ContainsFunc(snap.Holders, func(id string) bool { return id != d.cfg.Node })
}

// Try runs a test restore in a temporary stage if need bytes are free, and cancels it before it fills the disk. Errors that the machine causes become
// activate.ErrUntried.
func (s Stage) Try(ctx context.Context, need int64, test func(context.Context) error) error {
	if err := checkSpaceForTest(s, need); err != nil {
		return activate.Untried(err)
	}
	err := runWithinDiskBudget(ctx, string(s), nil, test)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return activate.Untried(context.Cause(ctx))
	case Hindered(err):
		return activate.Untried(err)
	}
	return err
}

// Hindered reports whether the error of a load is the machine's fault, and so says nothing about the snapshot.
func Hindered(err error) bool {
	causes := []error{activate.ErrUntried, activate.ErrBusy, context.DeadlineExceeded, syscall.EMFILE, syscall.ENOMEM, syscall.EROFS, syscall.EIO}
	return disk.IsFull(err) || errors.As(err, new(RemoteError)) || errors.As(err, new(PlaceError)) || runner.Hindered(err) || slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

func (d *Store) testRestore(ctx context.Context, s *state.State, t Target, snap state.Snapshot) error {
	server, onServer := t.Module.(activate.TestLoader)
	if onServer && !runner.CanIsolate() {
		return activate.Untried(errors.New("this agent is not permitted to create the namespaces that isolate a temporary test server from the network"))
	}
	if snap.Encrypted {
		if _, err := d.Key(ctx, t.Spec.CustodyKey()); err != nil {
			return activate.Untried(err)
		}
	}
	p, err := d.unpackForTest(ctx, s, t, snap, types.Of(t.Instance.Type).HasLogin())
	switch {
	case err != nil && d.isStoredOnOtherNode(snap):
		return activate.Untried(err) // another node's copy of the snapshot may be intact
	case err != nil:
		return err
	case onServer:
		dir, err := t.Stage.empty("db")
		if err != nil {
			return activate.Untried(err)
		}
		return server.TestLoad(ctx, t.Instance, p, dir)
	case types.Of(t.Instance.Type).HasLogin(): // without a temporary server, loading the snapshot would write to the production server
		return activate.Untried(fmt.Errorf("type %s cannot start a temporary server for a test restore", t.Instance.Type))
	}
	if err := t.Module.Load(ctx, t.Instance, p); err != nil {
		return err
	}
	return t.Module.Verify(ctx, t.Instance, p)
}

func (d *Store) unpackForTest(ctx context.Context, s *state.State, t Target, snap state.Snapshot, onServer bool) (activate.Payload, error) {
	if err := d.Reach(ctx, s, snap); err != nil {
		return activate.Payload{}, err
	}
	need := spaceForTestRestore(d.Room(ctx, snap), onServer)
	d.MakeRoomForTest(ctx, t.Stage, need)
	if err := checkSpaceForTest(t.Stage, need); err != nil {
		return activate.Payload{}, err
	}
	p, _, err := d.unpack(ctx, t, snap)
	return p, err
}

func spaceForTestRestore(files int64, onServer bool) int64 {
	if onServer {
		return files + dumpExpansionFactor*files + scratchServerBaseSpace
	}
	return files
}

// MakeRoomForTest evicts old snapshots to make space for a test restore. Otherwise accumulating snapshots would eventually prevent all tests.
func (d *Store) MakeRoomForTest(ctx context.Context, stage Stage, need int64) {
	_ = d.reserveSpace(ctx, string(stage), need) // the test restore reports how much space is still lacking
}

func checkSpaceForTest(stage Stage, need int64) error {
	if err := disk.WithinBudget(string(stage), need); err != nil {
		return fmt.Errorf("not enough disk space for a test restore in %s: %w", stage, err)
	}
	return nil
}

// RoomForDrill estimates the disk space that a restore drill needs for a snapshot: in its temporary store, and restored.
func (d *Store) RoomForDrill(ctx context.Context, snap state.Snapshot) int64 {
	room := d.Room(ctx, snap)
	return room + spaceForTestRestore(room, types.Of(snap.Type).HasLogin())
}

// Facts returns the facts of a stored snapshot: the fingerprint, such as row counts, against which a restore is checked.
func (d *Store) Facts(ctx context.Context, stage Stage, snap state.Snapshot) (map[string]string, error) {
	return d.readFacts(ctx, stage, snap.Facts)
}
