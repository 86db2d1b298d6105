package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/olddata"
	"github.com/isonomia-mesh/isonomia/node/data/replication"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// A node's old copy of a service's data may have writes that no snapshot contains. So it is saved as a stray snapshot before it is replaced or
// deleted.

const (
	reasonBeforeDeletion    = "before a stale copy was deleted"
	reasonBeforeReplacement = "before a stale copy was replaced"
)

// saveOldCopyBeforeRestore saves this node's stopped copy of the data before a snapshot replaces it. After an error, the copy must be kept.
func (a *Agent) saveOldCopyBeforeRestore(ctx context.Context, s *state.State, r state.Instance, by state.Snapshot) error {
	defer a.Garbage.deleting.Lock(r.CustodyKey())()
	t, err := a.instances.targetOf(s, r)
	if err != nil {
		return err
	}
	if err := a.instances.stopFormerInstance(ctx, t); err != nil {
		return a.oldCopyError(err)
	}
	if mayHaveUnsavedWrites(s, t) {
		d, err := a.dumpOldCopy(ctx, s, r, t, by)
		if t.Instance.HostPath != "" && s.Copies(r.CustodyKey()).Reaches(d.Snapshot.ID) { // nothing was written since the last snapshot
			a.cfg.States.Settle(d.Snapshot)
			d = data.Dumped{}
		}
		if err == nil && d.Snapshot.ID != "" {
			err = a.Garbage.addStraySnapshot(ctx, s, t, d, reasonBeforeReplacement)
		}
		if err != nil {
			return a.oldCopyError(err)
		}
	}
	a.recordOldCopySaved(r, reconcile.MoveReceipt(s, r.InstanceSpec, by.ID)) // the receipt keeps the leftovers of a failed load or start from being saved as a stray snapshot
	return nil
}

// stopFormerInstance stops the instance that last used the data, if a power cut has left it recorded as active. Until then the data counts as in use.
func (i *instances) stopFormerInstance(ctx context.Context, t data.Target) error {
	module, lists := t.Module.(activate.Lister)
	if !lists || t.Spec.IsReplicable() {
		return nil
	}
	active, err := module.Activated()
	if former, found := findModuleDataRecord(t, active); found {
		former.Spec = t.Instance.Spec // the module's record has neither Spec nor Managed
		former.Managed = true
		return i.stop(ctx, former)
	}
	return err
}

// findModuleDataRecord finds a target's data among a module's records (marks). It ignores databases hosted in a server, whose data changes with the server.
func findModuleDataRecord(t data.Target, marks []activate.Instance) (activate.Instance, bool) {
	for _, in := range marks {
		samePlace := in.StateDir == t.Instance.StateDir && in.Container == t.Instance.Container
		if samePlace && !in.Carried && !t.Instance.Carried {
			return in, true
		}
	}
	return activate.Instance{}, false
}

// mayHaveUnsavedWrites reports whether a local copy of data may contain acknowledged writes that no reachable snapshot or replica has.
func mayHaveUnsavedWrites(s *state.State, t data.Target) bool {
	takingOver := s.Custody.At(t.Spec.CustodyKey()).TakingOver()
	isReplica, newest := isReplicaData(s, t)
	switch {
	case t.Instance.HostPath != "" && !t.Stage.InPlace(): // any program of the machine may have written there since
		return t.HostPath.Protected == nil
	case isReplica:
		return newest && (takingOver || reconcile.RestoresUnsaved(s, t.Spec.CustodyKey()))
	case t.Spec.Replicates && takingOver: // a promoted server accepts commits before it is reported active
		return true
	}
	return !t.Stage.Receipt().Covers(s, t.Spec)
}

// dumpOldCopy snapshots an old local copy of data. It returns no snapshot if there is no copy, or if its database server has set it aside as damaged.
func (a *Agent) dumpOldCopy(ctx context.Context, s *state.State, r state.Instance, t data.Target, by state.Snapshot) (data.Dumped, error) {
	if !r.Replicates {
		d, _, err := a.instances.dumpDataBeingReplaced(ctx, s, r, by, false)
		return d, err
	}
	if there, err := a.instances.localDatabaseServer(r.InstanceSpec).HasData(); err != nil || !there {
		return data.Dumped{}, err
	}
	return a.cfg.oldDataSaver().Save(ctx, s, t, olddata.Awaited)
}

// saveOldCopyInAdvance does the work of saveOldCopyBeforeRestore while the service still runs on another node. It fails only for lack of space. Other
// errors are left to saveOldCopyBeforeRestore, because the copy's database server may not run yet.
func (a *Agent) saveOldCopyInAdvance(ctx context.Context, s *state.State, r state.Instance) error {
	t, err := a.instances.targetOf(s, r)
	if err != nil || r.Spec.HostPath != "" || !mayHaveUnsavedWrites(s, t) || !hasStoppedDataCopy(ctx, t) {
		return nil
	}
	d, err := a.cfg.oldDataSaver().Save(ctx, s, t, olddata.InBackground)
	if err == nil {
		err = a.Garbage.addStraySnapshot(ctx, s, t, d, reasonBeforeReplacement)
	}
	switch {
	case err == nil && d.Snapshot.ID == "":
	case err == nil:
		a.recordOldCopySaved(r, reconcile.StrayReceipt(r.InstanceSpec, d.Snapshot.ID))
	case disk.IsFull(err) || isSnapshotLimitError(err):
		return stays{a.oldCopyError(err)}
	default:
		a.cfg.Log.Info("cannot save a service's old data in advance", "service", r.Service, "err", err)
	}
	return nil
}

func hasStoppedDataCopy(ctx context.Context, t data.Target) bool {
	marks, err := t.Module.Garbage(ctx)
	_, found := findModuleDataRecord(t, marks)
	return err == nil && found
}

func isSnapshotLimitError(err error) bool {
	refused := new(state.ResultError)
	return errors.As(err, &refused) && refused.Result.Code == state.ErrLimit
}

func (a *Agent) oldCopyError(err error) error {
	return fmt.Errorf("the old copy of the data on %s may contain writes that exist nowhere else, and cannot be saved: %w", a.cfg.Name, err)
}

// recordOldCopySaved records that an old copy has been saved. If that fails, as on a full disk, the copy is only dumped once more before it is replaced.
func (a *Agent) recordOldCopySaved(r state.Instance, x reconcile.Receipt) {
	if err := a.instances.stage(r.InstanceSpec).PutReceipt(x); err != nil {
		a.cfg.Log.Info("cannot record that a service's old data was saved", "service", r.Service, "err", err)
	}
}

// snapshotOldCopyIfNeeded saves an old copy of data that is about to be deleted, unless it is empty or a replica without commits of its own. A host
// path keeps its files.
func (g *Garbage) snapshotOldCopyIfNeeded(ctx context.Context, s *state.State, t data.Target, worth state.StrayWorth) error {
	if is, newest := isReplicaData(s, t); is && !newest || isEmptyServerDir(t) || t.Instance.HostPath != "" || s.Previews.At(t.Spec.System).Ending {
		return nil
	}
	return g.saveStraySnapshot(ctx, s, t, worth, reasonBeforeDeletion)
}

// isEmptyServerDir reports whether a database server's directory is known to have no data, as after an unfinished clone or rewind.
func isEmptyServerDir(t data.Target) bool {
	module, replicates := t.Module.(activate.Replicator)
	if !replicates {
		return false
	}
	there, err := module.Member(t.Instance.StateDir).HasData()
	return err == nil && !there
}

func (g *Garbage) saveStraySnapshot(ctx context.Context, s *state.State, t data.Target, worth state.StrayWorth, why string) error {
	d, err := g.cfg.oldDataSaver().Save(ctx, s, t, olddata.Awaited)
	if err != nil {
		return fmt.Errorf("cannot take a snapshot of old data that may exist only on this node: %w", err)
	}
	d.Snapshot.Worth = worth
	return g.addStraySnapshot(ctx, s, t, d, why)
}

// addStraySnapshot records the dump of an old copy as a stray snapshot, unless the dump is empty or another snapshot already has its data.
func (g *Garbage) addStraySnapshot(ctx context.Context, s *state.State, t data.Target, d data.Dumped, why string) error {
	if d.Snapshot.ID == "" || !reconcile.NeedsStray(s, t.Spec, d.Snapshot.ID) {
		g.cfg.States.Settle(d.Snapshot)
		return g.resolveDataLossForOldCopy(ctx, s, t, d.Snapshot.ID)
	}
	d.Snapshot.Why = why + d.Damage
	d.Snapshot.Stray = true
	d.Snapshot.Worth = cmp.Or(d.Snapshot.Worth, t.Stage.Receipt().Worth(s, t.Spec, d.Snapshot.ID))
	snap, _, err := g.catalogue.Add(ctx, d.Snapshot, true)
	if err != nil {
		return fmt.Errorf("cannot record a snapshot of old data that exists only on this node: %w", err)
	}
	g.cfg.emit("stray", t.Spec, "the service's old copy on this node contained data that was in no snapshot: that data is kept as snapshot %d", snap.Generation)
	return g.resolveDataLossForOldCopy(ctx, s, t, snap.ID)
}

// resolveDataLossForOldCopy reports an old copy's snapshot for its data loss record, unless the data has moved onto a mirror whose copy is unsaved.
func (g *Garbage) resolveDataLossForOldCopy(ctx context.Context, s *state.State, t data.Target, snapshot string) error {
	if !t.Spec.OnMirror() && t.Stage.Receipt().Continued && g.instances.replication.HidesWrites(s, t.Spec.System) {
		return nil
	}
	return g.recordOldDataSnapshot(ctx, s, t.Spec.CustodyKey(), snapshot)
}

// saveOldMirrorCopy saves each service's data in an outdated copy of a mirror as a stray snapshot. If one fails, the others are still saved, and the
// error keeps the copy from being deleted.
func (a *Agent) saveOldMirrorCopy(ctx context.Context, system, states string, worth replication.Worth) error {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	found, err := a.instances.listMirroredData(s, system, states)
	for _, r := range found {
		if failed := a.saveOldMirroredData(ctx, s, r, states, worth); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", r.Service, failed))
		}
	}
	return err
}

func (a *Agent) saveOldMirroredData(ctx context.Context, s *state.State, r state.InstanceSpec, states string, worth replication.Worth) error {
	stage := data.Stage(filepath.Join(states, mirrorStageDir, r.Service))
	if stage.Receipt().Covers(s, r) {
		return nil
	}
	if err := stage.ForgetScans(); err != nil { // the scan cache describes the primary's files, and this copy may have other bytes in them
		return err
	}
	in := a.instances.of(s, r, 0)
	in.StateDir = filepath.Join(states, r.Service)
	t, err := a.instances.target(r, in)
	if err != nil {
		return err
	}
	t.Stage = stage
	d, err := a.cfg.oldDataSaver().Save(ctx, s, t, olddata.Detached)
	if err != nil {
		return err
	}
	if worth == replication.LostCommits {
		d.Snapshot.Worth = state.WorthLostCommits
	}
	return a.Garbage.addStraySnapshot(ctx, s, t, d, "the copy of the mirror that was left on "+a.cfg.Name)
}

// deleteDamagedMirrors deletes the disk images of a system's mirror that were set aside because they did not mount.
func (g *Garbage) deleteDamagedMirrors(req api.GCRequest) (out []api.CollectedState) {
	if len(req.Services) > 0 && !slices.Contains(req.Services, state.MirrorService) {
		return nil
	}
	images, _ := filepath.Glob(filepath.Join(g.instances.dir.damagedMirrorsDir(req.System), "*.img")) // system names contain no glob characters
	for _, image := range images {
		out = append(out, g.removePath(req, image, state.MirrorService, image+" is an old copy of the mirrored disk that cannot be mounted"))
	}
	return out
}
