package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/internal/data/wal"
)

// WhyArchive is the reason for a snapshot that only brings a chain up to date, so that the next one supersedes it.
const WhyArchive = wal.WhyRoutine

// archivePatience is how long a deployment or a switchover waits for the archive, which may be busy with a base backup.
const archivePatience = 10 * time.Second

func (a *Agent) newArchives() *wal.Manager {
	return wal.New(wal.Config{
		Node: a.cfg.Node, Cluster: a.cfg.Replica, Modules: modulesWith[activate.Archiver](a.modules), Store: a.cfg.States, Log: a.cfg.Log,
		Emit: a.cfg.emit, Record: a.recordChain, StateDir: a.instances.dir.server,
		Target: func(s *state.State, r state.Instance) (data.Target, error) {
			return a.instances.target(r.InstanceSpec, a.instances.of(s, r.InstanceSpec, r.Claim))
		},
	})
}

// recordChain adds a chain's snapshot to the catalogue while its server is active: it must not count as newer than a final snapshot.
func (a *Agent) recordChain(ctx context.Context, r state.InstanceSpec, snap state.Snapshot) (state.Snapshot, error) {
	if a.cfg.Replica.State().Instances.At(r.Key).Phase != state.Active {
		return snap, a.changing(state.Instance{InstanceSpec: r})
	}
	snap, _, err := a.Catalogue.Add(ctx, snap, false)
	return snap, err
}

// archiveAhead takes a snapshot of a running server ahead of a generation. A stuck archive holds up no deployment, which may be its cure: what could
// damage the server's data takes a final snapshot anyway.
func (a *Agent) archiveAhead(ctx context.Context, s *state.State, r state.Instance, generation uint64) error {
	brief, cancel := context.WithTimeout(ctx, archivePatience)
	defer cancel()
	_, err := a.schedule.archives.Snapshot(brief, r, func(x *state.Snapshot) {
		x.Why, x.Before = reconcile.WhyAhead(s, r.CustodyKey(), generation), generation
	})
	if err != nil {
		a.cfg.emit("state-failed", r.InstanceSpec, "no snapshot could be taken before deploying generation %d: %v", generation, err)
	}
	return ctx.Err()
}

// archiveBeforeSwitchover adds the WAL that the next primary may lack. After a failure that one begins a new chain.
func (a *Agent) archiveBeforeSwitchover(ctx context.Context, r state.Instance) {
	ctx, cancel := context.WithTimeout(ctx, archivePatience)
	defer cancel()
	if _, err := a.schedule.archives.Snapshot(ctx, r, nil); err != nil {
		a.cfg.Log.Warn("cannot archive the WAL before a switchover", "service", r.Service, "err", err)
	}
}

// tellArchiveFailures adds to observations why archives are stuck.
func (sc *schedule) tellArchiveFailures(s *state.State, all map[string]Observation) {
	for component, why := range sc.archives.Failures() {
		system, service, container := state.SplitCustodyKey(component)
		r, _ := reconcile.ActiveOn(s, s.Custody.At(component).Node, system, service, container)
		if ob, ok := all[r.Key]; ok {
			ob.SnapshotFailure = why
			all[r.Key] = ob
		}
	}
}
