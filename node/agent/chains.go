package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/data/wal"
)

// WhyArchive is the reason recorded for a snapshot that only brings a WAL archive up to date. The next snapshot supersedes it.
const WhyArchive = wal.WhyRoutine

// walArchiveTimeout is how long a deployment or switchover waits for the WAL archive, which may be busy with a base backup.
const walArchiveTimeout = 10 * time.Second

func (a *Agent) newWALArchiver() *wal.Manager {
	return wal.New(wal.Config{
		Node: a.cfg.Node, Cluster: a.cfg.Replica, Modules: modulesWith[activate.Archiver](a.modules), Store: a.cfg.States, Log: a.cfg.Log,
		Emit: a.cfg.emit, Record: a.recordWALArchiveSnapshot, StateDir: a.instances.dir.replicatedServerDir,
		Target: a.instances.targetOf,
	})
}

// recordWALArchiveSnapshot adds a WAL archive's snapshot to the catalogue, but only while its server is active: it must not count as newer than a final
// snapshot.
func (a *Agent) recordWALArchiveSnapshot(ctx context.Context, r state.InstanceSpec, snap state.Snapshot) (state.Snapshot, error) {
	if a.cfg.Replica.State().Instances.At(r.Key).Phase != state.Active {
		return snap, a.changing(state.Instance{InstanceSpec: r})
	}
	snap, _, err := a.Catalogue.Add(ctx, snap, false)
	return snap, err
}

// archiveWALBeforeDeploy snapshots a running database server before a generation is deployed. A stuck WAL archive blocks only a new image:
// another deployment may be what repairs it.
func (a *Agent) archiveWALBeforeDeploy(ctx context.Context, s *state.State, r state.Instance, generation uint64) error {
	brief, cancel := context.WithTimeout(ctx, walArchiveTimeout)
	defer cancel()
	_, err := a.archives.Snapshot(brief, r, func(x *state.Snapshot) {
		x.Why, x.Before = reconcile.WhyAhead(s, r.CustodyKey(), generation), generation
	})
	if s.UpdateUnderWay(r.System).Saved[r.CustodyKey()].Required {
		return err
	}
	if err != nil {
		a.cfg.emit("state-failed", r.InstanceSpec, "no snapshot could be taken before deploying generation %d: %v", generation, err)
	}
	return ctx.Err()
}

// archiveWALBeforeSwitchover archives the WAL that the next primary may lack. If that fails, the next primary begins with a new base backup.
func (a *Agent) archiveWALBeforeSwitchover(ctx context.Context, r state.Instance) {
	ctx, cancel := context.WithTimeout(ctx, walArchiveTimeout)
	defer cancel()
	if _, err := a.archives.Snapshot(ctx, r, nil); err != nil {
		a.cfg.Log.Warn("cannot archive the WAL before a switchover", "service", r.Service, "err", err)
	}
}

func (a *Agent) observeSnapshotFailures(s *state.State, all map[string]Observation) {
	add := func(key, why string) {
		if ob, ok := all[key]; ok {
			ob.SnapshotFailure = why
			all[key] = ob
		}
	}
	for component, why := range a.archives.Failures() {
		system, service, container := state.SplitCustodyKey(component)
		r, _ := reconcile.ActiveOn(s, s.Custody.At(component).Node, system, service, container)
		add(r.Key, why)
	}
	for key, why := range a.Groups.Failures(s) {
		add(key, why)
	}
}
