// Package backuptask does what a backup needs of the running cluster: it takes fresh snapshots, requests tasks through the log, and waits for them.
package backuptask

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// Runner starts the tasks that backup.Manager carries out on the leader.
type Runner struct {
	Cluster   *cluster.Client
	Agent     *agent.Agent
	Snapshots *snapshotter.Snapshotter
}

const (
	// electionWaitTimeout is how long a backup command waits for a new leader.
	electionWaitTimeout = time.Minute
	retryDelay          = time.Second
	parallelSnapshots   = 4
)

// Run requests a backup task through the Raft log, where any leader finds it, and waits for its outcome until ctx ends. The task is
// requested even then, unless lasting ends too.
func (n *Runner) Run(ctx, lasting context.Context, kind state.RemoteTask, req api.BackupRequest) (api.BackupReport, error) {
	task := backupTaskForRequest(kind, req)
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return api.BackupReport{}, err
	}
	names, err := remotesForBackupRequest(s, task, req)
	if err != nil {
		return api.BackupReport{}, err
	}
	out := api.BackupReport{Snapshots: []api.BackupOutcome{}}
	if task == state.TaskBackup {
		out.Snapshots = append(n.snapshotAllForBackup(lasting, s, req.System), n.snapshotUndeployedForBackup(lasting, s, req.System, names)...)
		out.Snapshots = append(out.Snapshots, leftOutOfBackup(s, req.System)...)
	}
	for i, o := range out.Snapshots {
		if label := view.Prepare(s, "", o.Name); label != o.Name {
			out.Snapshots[i].Label = label
		}
	}
	index, err := n.requestBackupTask(lasting, names, task)
	if err != nil {
		return api.BackupReport{}, err
	}
	out.Remotes, err = n.awaitBackupTask(ctx, names, task, index)
	out.OK = !slices.ContainsFunc(slices.Concat(out.Snapshots, out.Remotes), func(o api.BackupOutcome) bool { return o.Failure != "" })
	return out, err
}

func backupTaskForRequest(kind state.RemoteTask, req api.BackupRequest) state.RemoteTask {
	switch {
	case kind == state.TaskCheck && req.ReadData:
		return state.TaskReadData
	case kind == state.TaskPrune && req.Damaged:
		return state.TaskPruneDamaged
	}
	return kind
}

// remotesForBackupRequest returns the names of the backup remotes that a request applies to. Without an error there is at least one.
func remotesForBackupRequest(s *state.State, task state.RemoteTask, req api.BackupRequest) (names []string, err error) {
	if req.System != "" && !s.Systems.Has(req.System) {
		return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no system %.80q", req.System), Hint: "See isonomia status --all."}
	}
	err = &api.Error{Code: api.CodeNotFound, Message: "there is no remote to store backups on", Hint: "Add one: isonomia backup remote add NAME URL"}
	if req.Name != "" {
		_, err = backup.Named(s, req.Name)
	}
	for name, r := range s.Remotes.All() {
		switch {
		case req.Name != "" && name != req.Name:
		case task.Writes() && !r.Writable():
			err = backup.ReadOnlyError(r)
		default:
			names = append(names, name)
		}
	}
	if len(names) > 0 {
		return names, nil
	}
	return nil, err
}

// snapshotAllForBackup takes a snapshot of each deployed service whose data belongs in a backup. A failure does not stop the other snapshots.
func (n *Runner) snapshotAllForBackup(ctx context.Context, s *state.State, system string) []api.BackupOutcome {
	states := slices.DeleteFunc(backup.ManagedStates(s), func(inst state.Instance) bool {
		return system != "" && inst.System != system || s.Policy(inst.System, inst.Service).NotOffsite
	})
	out := make([]api.BackupOutcome, len(states))
	var g errgroup.Group
	g.SetLimit(parallelSnapshots)
	for i, inst := range states {
		if inst.CopiesLive() {
			g.Go(func() error {
				out[i] = n.snapshotForBackup(ctx, s, inst)
				return nil
			})
		}
	}
	_ = g.Wait() // failures are reported in out

	// The remaining snapshots interrupt a program, which may be the database server of another service, so they run one at a time.
	cut := n.takeSnapshotGroupsForBackup(ctx, states)
	for i, inst := range states {
		if taken, ok := cut[inst.CustodyKey()]; ok {
			out[i] = api.BackupOutcome{Name: inst.System + "/" + inst.Service, Summary: snapshotSummary(taken.Snapshot.Generation, taken.New, taken.Left...)}
		} else if !inst.CopiesLive() {
			out[i] = n.snapshotForBackup(ctx, s, inst)
		}
	}
	return out
}

// leftOutOfBackup names the data and the host paths that the backup does not have.
func leftOutOfBackup(s *state.State, only string) (all []api.BackupOutcome) {
	for system := range s.Systems.Refs("") {
		if only != "" && system != only || s.Previews.At(system).IsTemporary() {
			continue
		}
		for _, d := range view.LeftOutOfBackups(s, system) {
			what := cmp.Or(d.Path, "its data")
			if d.Node != "" {
				what += " on " + d.Node
			}
			all = append(all, api.BackupOutcome{Name: system + "/" + d.Service, Summary: what + " is not backed up: " + d.Reason})
		}
	}
	return all
}

const snapshotReasonBackup = "backup"

// takeSnapshotGroupsForBackup takes a snapshot group of each application with several volumes or databases, and returns the snapshots by component.
func (n *Runner) takeSnapshotGroupsForBackup(ctx context.Context, states []state.Instance) map[string]agent.Taken {
	cut := map[string]agent.Taken{}
	tried := map[string]bool{}
	for _, listed := range states {
		s := n.Cluster.Raft.State()
		inst, exists := s.Instances.Get(listed.Key)
		if !exists || tried[inst.Key] || inst.CopiesLive() || len(snapshots.CutMates(s, inst)) == 0 {
			continue
		}
		parts := snapshots.BackupCut(s, inst, time.Now())
		if len(parts) == 1 {
			continue
		}
		for _, part := range parts {
			tried[part.Key] = true
		}
		all, _ := n.Agent.TakeTogether(ctx, s, parts, snapshotReasonBackup) // a service whose snapshot has failed is retried alone, which reports the error
		for _, taken := range all {
			cut[taken.Snapshot.CustodyKey()] = taken
		}
	}
	return cut
}

func snapshotSummary(generation uint64, isNew bool, leftOut ...string) string {
	text := fmt.Sprintf("snapshot %d", generation)
	if !isNew {
		text += ", unchanged"
	}
	if len(leftOut) > 0 {
		text += "; not backed up: " + strings.Join(leftOut, ", ")
	}
	return text
}

func (n *Runner) snapshotForBackup(ctx context.Context, s *state.State, inst state.Instance) api.BackupOutcome {
	out := api.BackupOutcome{Name: inst.System + "/" + inst.Service}
	if !s.Custody.Has(inst.CustodyKey()) {
		out.Summary = "the service has not run yet, so it has no data"
		return out
	}
	if _, server, _ := state.SplitCustodyKey(snapshots.BackedUpIn(s, inst.CustodyKey())); server != inst.Service && (s.Policy(inst.System, inst.Service).Every == 0 || inst.Halted != "") {
		out.Summary = "the service's data is in the snapshot of its database server, " + server
		return out
	}
	if snap, ok := snapshots.CompleteSnapshot(s, inst.CustodyKey()); ok && inst.Halted != "" && !state.RestsWithData(s, inst) {
		out.Summary = snapshotSummary(snap.Generation, false)
		return out
	}
	if inst.Rests() && !state.ServerIsUp(s, inst) {
		out.Failure, out.Hint = "no new snapshot: the server that has this database is not running", view.Prepare(s, inst.System, "isonomia start "+inst.Service)
		return out
	}
	req := api.SnapshotRequest{System: inst.System, Service: inst.Service, Why: snapshotReasonBackup}
	if types.Of(inst.Spec.Type).Archives {
		req.Why = agent.WhyArchive
	}
	var taken api.SnapshotTaken
	err := retryDuringElections(ctx, func() (err error) {
		taken, err = n.Snapshots.Take(ctx, req)
		return err
	})
	if err != nil {
		out.Failure, out.Hint = "no new snapshot: "+cluster.AsError(err).Message, view.Prepare(s, inst.System, cmp.Or(cluster.AsError(err).Hint, "isonomia snapshot "+inst.Service))
		return out
	}
	out.Summary = snapshotSummary(taken.Generation, taken.New, taken.LeftOut...)
	return out
}

func retryDuringElections(ctx context.Context, try func() error) (err error) {
	wait.Retry(ctx, electionWaitTimeout, retryDelay, func() bool {
		err = try()
		return err == nil || cluster.AsError(err).Code != api.CodeNoQuorum && !errors.Is(err, raftfsm.ErrUncertain)
	})
	return err
}

func (n *Runner) requestBackupTask(ctx context.Context, names []string, task state.RemoteTask) (index uint64, err error) {
	var cmds []state.Command
	for _, name := range names {
		cmds = append(cmds, state.RequestTask{Name: name, Task: task})
	}
	err = retryDuringElections(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, electionWaitTimeout)
		defer cancel()
		results, err := n.Cluster.Raft.Propose(ctx, cmds...)
		if err == nil {
			index = results[0].Index // if the request was refused, backup.Outcome reports why
		}
		return err
	})
	return index, err
}

func (n *Runner) awaitBackupTask(ctx context.Context, names []string, task state.RemoteTask, requested uint64) ([]api.BackupOutcome, error) {
	changed, stop := n.Cluster.Raft.Watch()
	defer stop()
	out, ended := make([]api.BackupOutcome, len(names)), make([]bool, len(names))
	for led := time.Now(); ctx.Err() == nil && time.Since(led) < electionWaitTimeout; wait.For(ctx, retryDelay, changed) {
		for i, name := range names {
			if !ended[i] {
				out[i], ended[i] = backup.Outcome(n.Cluster.Raft.State(), name, task, requested)
			}
		}
		if !slices.Contains(ended, false) {
			return out, nil
		}
		if n.Cluster.Raft.Leader() != "" {
			led = time.Now()
		}
	}
	if ctx.Err() != nil {
		return nil, &api.Error{Code: api.CodeUnreachable, Message: "stopped waiting for the backup task; the cluster's leader continues it in the background", Hint: "See isonomia backup remote list."}
	}
	return nil, &api.Error{Code: api.CodeNoQuorum, Message: "the cluster has no leader; the next leader will continue the backup task", Hint: "See isonomia members."}
}

// snapshotUndeployedForBackup makes sure that a snapshot has every write to the undeployed data that belongs on the remotes. The backup itself does
// that too, but would pass over data that is still being undeployed, or that is deployed again before the backup begins.
func (n *Runner) snapshotUndeployedForBackup(ctx context.Context, s *state.State, system string, remotes []string) (all []api.BackupOutcome) {
	components := map[string]bool{}
	for _, remote := range remotes {
		for _, component := range snapshots.UndeployedInBackup(s, remote) {
			if system == "" || strings.HasPrefix(component, system+"/") {
				components[component] = true
			}
		}
	}
	for _, component := range state.SortedKeys(components) {
		out := api.BackupOutcome{Name: state.LeaseKeyOf(component)}
		if snap, err := n.finalSnapshot(ctx, s, component); err != nil {
			out.Failure, out.Hint = "no snapshot of this undeployed data: "+cluster.AsError(err).Message, cluster.AsError(err).Hint
			if system, service, _ := state.SplitCustodyKey(component); out.Hint == "" && s.PolicyOf(component).HostPath != "" {
				out.Hint = view.Prepare(s, system, "If you no longer need backups of this host path: isonomia gc --service "+service)
			}
		} else {
			out.Summary = fmt.Sprintf("snapshot %d, not deployed", snap.Generation)
		}
		all = append(all, out)
	}
	return all
}

// finalSnapshot returns a snapshot with every write to an undeployed component, and takes it if s has none.
func (n *Runner) finalSnapshot(ctx context.Context, s *state.State, component string) (state.Snapshot, error) {
	if snap, ok := snapshots.CompleteSnapshot(s, component); ok {
		return snap, nil
	}
	err := retryDuringElections(ctx, func() (err error) {
		if err = n.TakeFinalSnapshot(ctx, component); err == nil {
			s, err = n.Cluster.Read(ctx)
		}
		return err
	})
	if err != nil {
		return state.Snapshot{}, err
	}
	snap, _ := s.NewestSnapshot(component, nil)
	return snap, nil
}

func (n *Runner) TakeFinalSnapshot(ctx context.Context, component string) error {
	s := n.Cluster.Raft.State()
	holder, member := s.Nodes.Get(s.Custody.At(component).Node)
	switch {
	case !member:
		return &api.Error{Code: api.CodeConflict, Message: "the data was moved or deleted meanwhile", Hint: "Repeat this command."}
	case holder.Down:
		return &api.Error{Code: api.CodeUnreachable, Message: "node " + holder.Name + " is down", Hint: "Start that node again. If it is gone for good: isonomia remove " + holder.Name}
	}
	_, err := rpc.On(ctx, callFinalSnapshot, n.Cluster.All, holder.ID, component, n.takeFinalSnapshotHere)
	return err
}

func (n *Runner) takeFinalSnapshotHere(ctx context.Context, component string) (struct{}, error) {
	return struct{}{}, n.Agent.Garbage.TakeFinalSnapshot(ctx, component)
}

var callSharesRemote = rpc.Call[rpc.Text, rpc.None]{Pattern: "POST /shares-remote", From: rpc.Managers, Idempotent: true}

// callFinalSnapshot has no Timeout, because it takes a snapshot of the unused volume or database that it names.
var callFinalSnapshot = rpc.Call[string, struct{}]{Pattern: "POST /final-snapshot", From: rpc.Managers, Idempotent: true}

// PeerHandlers returns the handlers of the calls that the Runner of another node makes.
func (n *Runner) PeerHandlers() []rpc.Handler {
	return []rpc.Handler{
		rpc.Serve(callSharesRemote, n.handleSharesRemoteDir),
		rpc.Serve(callFinalSnapshot, n.takeFinalSnapshotHere),
	}
}

const (
	sharedRemoteCheckTimeout = 15 * time.Second
	maxWatchedWorkers        = 8 // limit for the nodes whose round-trip times throttle backup uploads; voters are always included
)

func (n *Runner) PeerRoundTripTimes() map[string]time.Duration {
	trips, voters := map[string]time.Duration{}, n.Cluster.Voters()
	for id, node := range n.Cluster.Raft.State().Nodes.Refs("") {
		if id == n.Cluster.Self || node.Down || len(trips) >= maxWatchedWorkers && !slices.Contains(voters, id) {
			continue
		}
		if trip := n.Cluster.Mesh.Latency(id); trip > 0 {
			trips[id] = trip
		}
	}
	return trips
}

func (n *Runner) ManagersWithoutRemoteDir(ctx context.Context, remote string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, sharedRemoteCheckTimeout)
	defer cancel()
	s := n.Cluster.Raft.State()
	var managers []string
	for id, node := range s.Nodes.Refs("") {
		if id != n.Cluster.Self && node.Server && !node.Down && !node.Left && !node.Removed {
			managers = append(managers, id)
		}
	}
	for _, a := range rpc.Each(managers, func(id string) (rpc.None, error) {
		return rpc.Ask(ctx, callSharesRemote, n.Cluster.Peers, id, rpc.Text(remote))
	}) {
		if a.Err != nil {
			names = append(names, s.NodeName(a.Node))
		}
	}
	slices.Sort(names)
	return names
}

func (n *Runner) handleSharesRemoteDir(ctx context.Context, name rpc.Text) (rpc.None, error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return rpc.None{}, err
	}
	return rpc.None{}, backup.SharesDirectory(ctx, s, string(name))
}
