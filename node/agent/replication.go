package agent

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/replication"
)

func (a *Agent) newReplication() *replication.Manager {
	return replication.New(replication.Config{
		Node: a.cfg.Node, Cluster: a.cfg.Replica, Modules: modulesWith[activate.Replicator](a.modules), Peers: a.cfg.Peers, Log: a.cfg.Log, Emit: a.cfg.Emit,
		SoleVoter: a.isSoleVoter,
		Booting:   func() bool { return a.quorum.get() == booting }, Offline: a.isOffline,
		Starts: a.own.isStarting, Sick: func() bool { return a.cfg.Sick != nil && a.cfg.Sick() != "" },
		ProposeAround: func(ctx context.Context, cmds ...state.Command) ([]state.Result, error) {
			if a.cfg.ProposeAround == nil {
				return a.cfg.Replica.Propose(ctx, cmds...)
			}
			return a.cfg.ProposeAround(ctx, cmds...)
		},
		StateDir: a.instances.dir.replicatedServerDir, Instance: a.instances.checkedReplicaInstance, KeepStray: a.saveDivergedData,
		AwaitRoutes: func(ctx context.Context, s *state.State) {
			if a.cfg.Routes != nil {
				a.cfg.Routes.Await(ctx, s)
			}
		},
		Entrust: func(ctx context.Context, component string) error {
			_, err := a.cfg.States.Key(ctx, component)
			return err
		},
		BeforeSwitchover: a.archiveWALBeforeSwitchover,
		Mirror:           a.mirrorConfig(),
	})
}

func (i *instances) localDatabaseServer(r state.InstanceSpec) engine.Member {
	return modulesWith[activate.Replicator](i.modules)[r.Spec.Type].Member(i.dir.serviceDataDir(r))
}

// removeStaleServerSockets removes the database sockets that a power cut has left, also of servers that have moved away. Call it before any loop
// runs.
func (a *Agent) removeStaleServerSockets() {
	for typ, module := range modulesWith[activate.Replicator](a.modules) {
		dirs, _ := filepath.Glob(a.instances.dir.state("*", "*"+serverDirSeparator+typ)) // only a malformed pattern fails
		for _, dir := range dirs {
			if err := module.Member(dir).ClearStale(); err != nil {
				a.cfg.Log.Info("cannot remove the files that a database server left behind", "dir", dir, "err", err)
			}
		}
	}
}

// checkedReplicaInstance returns a database server's instance as it would be on this node, after running the checks that precede a start.
func (i *instances) checkedReplicaInstance(ctx context.Context, s *state.State, r state.Instance) (activate.Instance, error) {
	r.Node, r.Spec.Host = i.cfg.Node, s.ListenHost(i.cfg.Node)
	if err := i.checkRights(ctx, s, r); err != nil {
		return activate.Instance{}, replication.Refusal{Reason: err}
	}
	err := i.readSecrets(ctx, s, r)
	if err == nil {
		err = i.fetchPackages(ctx, s, r)
	}
	if err == nil && !i.localDatabaseServer(r.InstanceSpec).Runs() {
		err = i.parkFormer(ctx, s, r)
	}
	in := i.of(s, r.InstanceSpec, 0)
	r.Spec.Ports = nil // a standby database server has its own port, and keeps running when the model's ports change
	in.Spec.ServicesOnly = s.ServicesOnly(r.InstanceSpec)
	return in, err
}

var strayWorthByReplicaWorth = map[replication.Worth]state.StrayWorth{replication.Unacknowledged: state.WorthSpare, replication.LostCommits: state.WorthLostCommits}

// saveDivergedData saves the data that a new replica replaces as a stray snapshot. If that data has only unacknowledged writes, a full catalogue is
// no error, because it must not cost the server its replica.
func (a *Agent) saveDivergedData(ctx context.Context, r state.InstanceSpec, worth replication.Worth) error {
	r.Node = a.cfg.Node
	s := a.cfg.Replica.State()
	t, err := a.instances.target(r, a.instances.of(s, r, 0))
	if err == nil && worth == replication.LostCommits {
		err = a.Garbage.saveStraySnapshot(ctx, s, t, strayWorthByReplicaWorth[worth], reconcile.HadMore)
	} else if err == nil {
		err = a.Garbage.snapshotOldCopyIfNeeded(ctx, s, t, strayWorthByReplicaWorth[worth])
	}
	if worth == replication.Unacknowledged && isSnapshotLimitError(err) {
		a.cfg.emit(api.EventReplica, r, "the former primary's data is not kept: %v", err)
		return nil
	}
	return err
}

// runOnPrimaryData runs work on an instance's data. For a replicated server, it keeps the local replica's loop away meanwhile, and fails if this node has
// become a replica.
func (i *instances) runOnPrimaryData(r state.InstanceSpec, work func() error) error {
	if !r.Replicates {
		return work()
	}
	defer i.replication.Exclude(r.CustodyKey())()
	s := i.cfg.Replica.State()
	if slices.Contains(s.Replication.At(r.CustodyKey()).Nodes(), i.cfg.Node) && reconcile.MayFollow(s, r.CustodyKey(), i.cfg.Node) {
		return fmt.Errorf("%s has become a replica of %s in the meantime, and so cannot act as its primary", i.cfg.Name, r.Service)
	}
	return work()
}

// startPrimary starts a database server, unless one of its replicas has newer data.
func (i *instances) startPrimary(ctx context.Context, r state.InstanceSpec, in activate.Instance, start func() error) error {
	return i.runOnPrimaryData(r, func() error {
		if r.Replicates {
			if err := i.replication.BeforeStart(ctx, r.CustodyKey(), in); err != nil {
				return err
			}
		}
		return start()
	})
}

// stopStandby stops the standby server that runs on data that is about to be saved or replaced.
func (i *instances) stopStandby(ctx context.Context, r state.InstanceSpec) error {
	if !r.Replicates || r.IsMirror() {
		return nil
	}
	return i.runOnPrimaryData(r, func() error { return i.replication.StopStandby(ctx, r.CustodyKey()) })
}

// awaitReplica waits until the local replica is in sync. For a database server that moves here, that replaces the advance copy of its data.
func (a *Agent) awaitReplica(ctx context.Context, r state.Instance) error {
	if err := a.Replication.AwaitSync(ctx, r.CustodyKey()); err != nil {
		return stays{err} // the replica has already retried its synchronisation, so the failure is final
	}
	return nil
}

// switchOverToReplica hands the data of a stopped database server to a replica. It returns false if the data needs a final snapshot instead.
func (a *Agent) switchOverToReplica(ctx context.Context, s *state.State, r state.Instance) bool {
	in := a.instances.of(s, r.InstanceSpec, r.Claim)
	to, replaced := a.Replication.Successor(ctx, r, in)
	if to == "" {
		return replaced
	}
	a.own.forgetFailure(r.Key)
	a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Saved, Claim: r.Claim, Switchover: to})
	a.Replication.HandedOver(ctx, r.CustodyKey(), in, to)
	return true
}

// isReplicaData reports whether a target's data is known to belong to a replica, and whether it may have commits that no other copy has.
func isReplicaData(s *state.State, t data.Target) (is, newest bool) {
	module, replicates := t.Module.(activate.Replicator)
	if !replicates {
		return false, false
	}
	member := module.Member(t.Instance.StateDir)
	if role, err := member.Role(); err != nil || role != engine.Replica {
		return false, false
	}
	lineage, err := member.Lineage()
	return true, err != nil || reconcile.ReplicaMayBeNewest(s, t.Spec.CustodyKey(), lineage)
}
