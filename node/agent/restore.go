package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// Restore replaces the data of an active or sleeping instance with a snapshot. It first saves the current data, and returns to that if loading fails
// or the instance does not start.
func (a *Agent) Restore(ctx context.Context, r state.Instance, snap state.Snapshot) (api.Restored, error) {
	s, done, err := a.hold(ctx, r)
	if err != nil {
		return api.Restored{}, err
	}
	defer done()
	out := api.Restored{Service: r.Service, Node: s.NodeName(r.Node), Generation: snap.Generation, Size: snap.Size}
	if e := a.instances.checkDumpVersionLoadable(ctx, s, r, snap.Server); e != nil {
		return out, &api.Error{Code: api.CodeConflict, Message: e.Error(), Hint: e.Hint()}
	}
	unpin, err := a.Catalogue.pin(ctx, r, snap)
	if err != nil {
		return out, err
	}
	defer unpin()
	if err := a.cfg.States.Reach(ctx, s, snap); err != nil {
		return out, err
	}
	if err := a.prepareSnapshotLoad(ctx, s, r.InstanceSpec, snap); disk.IsFull(err) {
		return out, fmt.Errorf("there is not enough disk space for snapshot %d of %s in addition to its current data: %w; isonomia df shows what uses the space", snap.Generation, r.Service, err)
	} else if err != nil {
		return out, fmt.Errorf("snapshot %d of %s: %w", snap.Generation, r.Service, err)
	}
	began := time.Now()
	var safety state.Snapshot
	out.Pause, err = a.whileStopped(ctx, r, func(ctx context.Context) (err error) {
		safety, out.Now, err = a.replaceData(ctx, s, r, snap)
		return err
	})
	out.Safety = safety.Generation
	replaced, wereSound := out.Now > 0, safety.ID != "" && !safety.Stray
	if errors.As(err, new(restartError)) && replaced && wereSound {
		return out, a.undoRestore(ctx, s, r, safety, err)
	}
	if err == nil {
		a.own.forgetFailure(r.Key) // earlier failures concerned the replaced data
		out.Omitted = a.Omitted(r, began)
		was := "the service had no data before"
		if out.SetAside = a.SetAside(ctx, r); out.SetAside != "" {
			was = "the damaged data is kept as " + out.SetAside
		}
		if out.Safety > 0 {
			was = fmt.Sprintf("its previous data is saved as snapshot %d", out.Safety)
		}
		a.cfg.emit("restored", r.InstanceSpec, "snapshot %d, by request; %s", out.Generation, was)
	}
	return out, err
}

// prepareSnapshotLoad does as much of a restore as is possible before the service stops. If disk space is lacking, the error satisfies disk.IsFull.
func (a *Agent) prepareSnapshotLoad(ctx context.Context, s *state.State, r state.InstanceSpec, snap state.Snapshot) error {
	if err := a.instances.roomOnServer(ctx, s, r, snap.Size); err != nil || a.instances.isMirrorUnavailable(r) {
		return err
	}
	t, err := a.instances.target(r, a.instances.of(s, r, 0))
	if err != nil {
		return err
	}
	inPlace, err := a.cfg.States.PrepareLoad(ctx, t, snap)
	if running, ok := reconcile.ActiveOn(s, a.cfg.Node, r.System, r.Service, r.Container); ok && inPlace && err == nil {
		if _, err := a.instances.dump(ctx, s, running, data.Running); disk.IsFull(err) { // this advance copy of the live data only shortens the pause; other errors recur in the real dump
			return fmt.Errorf("the current data cannot be saved: %w", err)
		}
	}
	return err
}

// undoRestore brings back the data from before a restore, and adds the outcome to the error cause. No client has used the restored data yet.
func (a *Agent) undoRestore(ctx context.Context, s *state.State, r state.Instance, safety state.Snapshot, cause error) error {
	var now uint64
	_, err := a.whileStopped(ctx, r, func(ctx context.Context) (err error) {
		_, now, err = a.replaceData(ctx, s, r, safety)
		return err
	})
	if now == 0 {
		return fmt.Errorf("%w\nThe previous data could not be put back either: %w\nThat data is kept in a snapshot: isonomia restore %s@%d", cause, err, r.Service, safety.Generation)
	}
	a.cfg.emit("restore-failed", r.InstanceSpec, "the service does not start on the restored data, so its previous data was put back")
	return errors.Join(fmt.Errorf("%s does not start on the restored data, so its previous data was put back: %w", r.Service, cause), err)
}

// replaceData saves the present data and loads snap. It returns the snapshot of the previous data, and the snapshot number of the new data.
func (a *Agent) replaceData(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot) (before state.Snapshot, now uint64, err error) {
	d, _, err := a.instances.dumpDataBeingReplaced(ctx, s, r, snap, true)
	if err == nil && d.Snapshot.ID != "" {
		d.Snapshot.Why, d.Snapshot.Incidental = "before a restore"+d.Damage, true
		before, _, err = a.Catalogue.Add(ctx, d.Snapshot, d.Snapshot.Stray)
	}
	if err != nil {
		return state.Snapshot{}, 0, fmt.Errorf("cannot take a snapshot of the current data before the restore: %w", err)
	}
	stage := a.instances.stage(r.InstanceSpec)
	if err := stage.BeginRestoreIn(ownerEpochForRestoreMarker(s, r), snap); err != nil {
		return before, 0, err
	}
	if l, err := a.instances.load(ctx, s, r, snap); err != nil {
		err = fmt.Errorf("restore snapshot %d of %s: %w", snap.Generation, r.Service, err)
		if l.Replaced && stage.InPlace() && before.ID == "" { // there is no snapshot to return to, so this restore must be finished
			return before, 0, err
		} else if l.Replaced {
			return before, 0, errors.Join(err, stage.BeginRestoreIn(ownerEpochForRestoreMarker(s, r), before)) // the pending restore of the previous data is finished before the instance starts
		}
		return before, 0, errors.Join(err, stage.EndRestore()) // the previous data is intact
	}
	snap.Checked = time.Now().UTC() // the load has verified the snapshot, even if it was imported
	snap.Node, snap.At, snap.Why, snap.Stored = a.cfg.Node, snap.Checked, fmt.Sprintf("restored from snapshot %d", snap.Generation), 0
	snap.Remote = a.cfg.Replica.State().Snapshots.At(snap.Key()).Remote // the snapshot may have been evicted to a remote meanwhile
	snap.Optional = false
	snap.Incidental, snap.Bystander, snap.Archive = true, false, state.Archive{}
	after, _, err := a.Catalogue.Add(ctx, snap, false)
	return before, after.Generation, errors.Join(err, stage.EndRestore())
}

// restoreOmissions lists what a restore had to leave out; see activate.Payload.Omit.
type restoreOmissions []string

func (o *restoreOmissions) add(what string) { *o = append(*o, what) }

func (o *restoreOmissions) String() string { return strings.Join(*o, "; ") }

type incompleteLoad struct {
	at      time.Time
	omitted string
}

func (i *instances) recordRestoreOmissions(r state.Instance, omitted restoreOmissions) {
	if len(omitted) > 0 {
		i.incomplete.Store(r.CustodyKey(), incompleteLoad{time.Now(), omitted.String()})
		i.cfg.emit(api.EventLeftOut, r.InstanceSpec, "the service's data was restored without %.2000s", &omitted)
	}
}

// Omitted describes what the last restore of a service's data on this node left out, if that restore ended after since.
func (a *Agent) Omitted(r state.Instance, since time.Time) string {
	last, _ := a.instances.incomplete.Load(r.CustodyKey())
	if l, ok := last.(incompleteLoad); ok && l.at.After(since) {
		return l.omitted
	}
	return ""
}

// expectWrites ends the record that a service's data has not changed since its snapshot.
func (i *instances) expectWrites(_ context.Context, _ *state.State, r state.Instance) error {
	if !r.Managed {
		return nil
	}
	return i.stage(r.InstanceSpec).Touch()
}
