package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

type snapshotCatalog struct {
	state *state.State
	snaps []state.Snapshot
	where string // names the source in error messages
}

func clusterSnapshotCatalog(s *state.State, system string) snapshotCatalog {
	o := snapshotCatalog{state: s, where: "the cluster"}
	for _, x := range s.Snapshots.Prefix(system + "/") {
		o.snaps = append(o.snaps, x)
	}
	return o
}

// chooseSnapshot returns the snapshot that a request selects for an instance in s. The result's Why holds a remark to append to the copy's Why.
func (o snapshotCatalog) chooseSnapshot(s *state.State, to state.InstanceSpec, req api.CopySnapshotRequest) (state.Snapshot, error) {
	if req.WholeSystem {
		if err := o.checkCoversWholeSystem(s, req); err != nil {
			return state.Snapshot{}, err
		}
	}
	snap, _, err := o.snapshotFor(to, req)
	snap.Why = ""
	if err != nil || !req.WholeSystem || req.Generation != 0 {
		return snap, err
	}
	chosen := snapshots.RestoreSource{State: o.state, System: snap.System, Snapshots: o.snaps}.SnapshotsFor(s, to.System)
	if inStep, ok := chosen[snap.CustodyKey()]; ok {
		snap = inStep
		snap.Why = ""
	}
	if apart := snapshots.OutOfStep(o.state, chosen, snap); len(apart) > 0 {
		snap.Why = "; not of one moment with " + strings.Join(apart, ", ")
	}
	return snap, nil
}

// snapshotFor finds the snapshot for a service, and reports whether the source had such data at all. If it had not, the error's Where is set, which
// tells the client that it may skip the service.
func (o snapshotCatalog) snapshotFor(to state.InstanceSpec, req api.CopySnapshotRequest) (_ state.Snapshot, existed bool, _ error) {
	set := snapshots.Counterpart(o.state, cmp.Or(req.FromSystem, to.System), to)
	existed = slices.ContainsFunc(set.Names, func(name string) bool {
		isKeptOut := req.FromBackup != "" && o.state.PolicyOf(name).NotOffsite // the user has excluded this data from backups
		return o.state.Custody.Has(name) && !isKeptOut
	})
	name := cmp.Or(req.FromComponent, snapshots.NameAmong(o.state, set, o.snaps, req.Service, req.Generation))
	snaps := o.snaps
	if set.Volume != "" || req.FromComponent != "" {
		snaps = slices.DeleteFunc(slices.Clone(snaps), func(x state.Snapshot) bool { return !set.Has(x) })
	}
	snap, err := pickSnapshot(snaps, newestDataKey(o.state, snaps, name, to, req.Generation), req.Generation, o.where)
	if e := new(api.Error); errors.As(err, &e) && e.Code == api.CodeNotFound {
		e.Where = to.Service
		if existed {
			e.Where, e.Hint = "", "Choose a source that contains the data of all services, or restore the other services by name."
			e.Message += fmt.Sprintf(", although the data of %s existed there", to.Service)
		}
	}
	return snap, existed, err
}

// checkCoversWholeSystem refuses a source that would restore only part of a system. Services that are newer than the source may keep their data.
func (o snapshotCatalog) checkCoversWholeSystem(s *state.State, req api.CopySnapshotRequest) error {
	stores := slices.DeleteFunc(s.SystemInstances(req.System), func(r state.Instance) bool { return !r.HasSnapshots() || r.Obsolete })
	found, lacking := map[string]bool{}, map[string]error{}
	for _, r := range stores {
		_, existed, err := o.snapshotFor(r.InstanceSpec, api.CopySnapshotRequest{FromSystem: req.FromSystem, FromBackup: req.FromBackup})
		if found[r.CustodyKey()] = err == nil; existed {
			lacking[r.CustodyKey()] = err
		}
	}
	for _, r := range stores {
		if err := lacking[r.CustodyKey()]; err != nil && !found[r.Carrier] {
			return err
		}
	}
	return nil
}
