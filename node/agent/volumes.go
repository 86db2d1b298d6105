package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// volumeCopy is one volume in the snapshot of a group.
type volumeCopy struct {
	volume state.Instance
	dumped data.Dumped
	finish func(context.Context) (data.Dumped, error)
}

// lockGroup returns r's snapshot group, once no other snapshot of it is under way.
func (a *Agent) lockGroup(r state.Instance) (group []state.Instance, unlock func()) {
	group = plan.SnapshotGroup(a.cfg.Replica.State(), r)
	return group, a.ahead.Lock(group[0].CustodyKey())
}

// snapshotVolumes copies r and the rest of its group at one instant, and returns r's snapshot. before is as in state.Snapshot.
func (a *Agent) snapshotVolumes(ctx context.Context, r state.Instance, group []state.Instance, why string, before uint64) (t Taken, err error) {
	var copies []volumeCopy
	var users []string
	for _, v := range group {
		var warm data.Dumped
		s, done, err := a.hold(ctx, v)
		if err == nil {
			defer done()
			a.instances.flushDatabases(ctx, s, v.InstanceSpec) // else its last save must do
			warm, err = a.instances.dump(ctx, s, v, data.Running)
		}
		switch {
		case err == nil:
			copies, users = append(copies, volumeCopy{volume: v, dumped: warm}), append(users, s.UsersOf(v.InstanceSpec)...)
		case v.Key == r.Key:
			return t, err
		default: // one volume's trouble must not leave the others without snapshots
			a.cfg.emit("state-failed", v.InstanceSpec, "it is not part of the snapshot of %s: %v", r.Service, err)
		}
	}
	slices.Sort(users)
	t.Pause, err = a.whileFrozen(ctx, r, slices.Compact(users), func(ctx context.Context) error { return a.copyStill(ctx, copies) })
	for i, c := range copies {
		if c.finish != nil {
			dumped, failed := c.finish(ctx)
			err = errors.Join(err, failed)
			dumped.Snapshot.Stored += c.dumped.Snapshot.Stored // the store grew by both
			copies[i].dumped = dumped
		}
	}
	if err != nil {
		return t, fmt.Errorf("snapshot of %s: %w", r.Service, err)
	}
	s, at := a.cfg.Replica.State(), time.Now().UTC()
	for _, c := range copies {
		snap := c.dumped.Snapshot
		snap.At, snap.Why, snap.Before, snap.Bystander = at, why, before, before > 0 && reconcile.IsBystander(s, snap.CustodyKey())
		if c.volume.Key == r.Key {
			t.Left = c.dumped.Left
			t.Snapshot, t.New, err = a.Catalogue.Add(ctx, snap, false)
		} else {
			snap.Why, snap.Incidental = "together with "+r.Service, !plan.CountsAsScheduled(s, c.volume, at)
			_, _, err = a.Catalogue.Add(ctx, snap, false)
		}
		if err != nil {
			return t, err
		}
	}
	return t, nil
}

func (a *Agent) copyStill(ctx context.Context, copies []volumeCopy) error {
	for i, c := range copies {
		finish, err := a.instances.capture(ctx, a.cfg.Replica.State(), c.volume)
		if err != nil {
			return err
		}
		copies[i].finish = finish
	}
	return nil
}

// saveVolumeAhead takes a snapshot of a volume before a new version of a program writes to it. A volume that is itself
// replaced or moved is saved by that.
func (a *Agent) saveVolumeAhead(ctx context.Context, r state.Instance, generation uint64) error {
	if r.Phase != state.Active {
		return nil
	}
	group, unlock := a.lockGroup(r)
	defer unlock()
	s := a.cfg.Replica.State()
	if _, taken := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return x.Before >= generation }); taken {
		return nil
	}
	_, err := a.snapshotVolumes(ctx, r, group, reconcile.WhyAhead(s, r.CustodyKey(), generation), generation)
	if errors.Is(err, activate.ErrBusy) { // it has no data yet
		return nil
	}
	return err
}

// tellCutOff emits an event for each directory that a start has set aside.
func (i *instances) tellCutOff(r state.InstanceSpec, in activate.Instance, known []string) {
	for _, dir := range process.CutOff(in) {
		if !slices.Contains(known, dir) {
			i.cfg.emit("volume-reset", r, "a first start was cut off, so its volume began anew; what it left is in %s", dir)
		}
	}
}

// mayArm undoes cannotArm, whose reason may have been a new volume.
func (o *own) mayArm(inst string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.armless, inst)
}

// followsLoneWriter reports whether a rollback brings back an instance with a writable mount beside one that expects to
// be alone there. Earlier releases composed such instances to start first.
func followsLoneWriter(s *state.State, r state.InstanceSpec) bool {
	g, _ := s.Generation(r.System, s.Systems.At(r.System).Generation)
	return g.Kind != state.KindDeploy && len(r.Spec.Launch.Writes()) > 0 && slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), state.Instance.WritesAlone)
}
