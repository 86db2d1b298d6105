package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

const (
	// electionWaitTimeout is how long a backup command waits for a new leader.
	electionWaitTimeout = time.Minute
	parallelSnapshots   = 4
)

// postBackupTask requests a backup task through the Raft log, where any leader finds it, and waits for its outcome.
func (n *Server) postBackupTask(kind state.RemoteTask) http.HandlerFunc {
	return handle(func(r *http.Request) (any, error) {
		req, err := decode[api.BackupRequest](r)
		if err != nil {
			return nil, err
		}
		task := backupTaskForRequest(kind, req)
		s, err := n.cluster.Read(r.Context())
		if err != nil {
			return nil, err
		}
		names, err := remotesForBackupRequest(s, task, req)
		if err != nil {
			return nil, err
		}
		lasting, cancel := context.WithCancel(context.WithoutCancel(r.Context())) // the task continues if the client disconnects
		defer cancel()
		go func() {
			wait.Until(lasting, time.Time{}, n.stopping)
			cancel()
		}()
		out := api.BackupReport{Snapshots: []api.BackupOutcome{}}
		if task == state.TaskBackup {
			out.Snapshots = append(n.snapshotAllForBackup(r.WithContext(lasting), s, req.System), n.snapshotUndeployedForBackup(lasting, s, req.System, names)...)
		}
		index, err := n.requestBackupTask(lasting, names, task)
		if err != nil {
			return nil, err
		}
		out.Remotes, err = n.awaitBackupTask(r.Context(), names, task, index)
		out.OK = !slices.ContainsFunc(slices.Concat(out.Snapshots, out.Remotes), func(o api.BackupOutcome) bool { return o.Failure != "" })
		return out, err
	})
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
func (n *Server) snapshotAllForBackup(r *http.Request, s *state.State, system string) []api.BackupOutcome {
	states := slices.DeleteFunc(backup.ManagedStates(s), func(inst state.Instance) bool {
		return system != "" && inst.System != system || s.Policy(inst.System, inst.Service).NotOffsite
	})
	out := make([]api.BackupOutcome, len(states))
	var g errgroup.Group
	g.SetLimit(parallelSnapshots)
	for i, inst := range states {
		if inst.CopiesLive() {
			g.Go(func() error {
				out[i] = n.snapshotForBackup(r, s, inst)
				return nil
			})
		}
	}
	_ = g.Wait() // failures are reported in out

	// The remaining snapshots interrupt a program, which may be the database server of another service, so they run one at a time.
	cut := n.takeSnapshotGroupsForBackup(r.Context(), states)
	for i, inst := range states {
		if taken, ok := cut[inst.CustodyKey()]; ok {
			out[i] = api.BackupOutcome{Name: inst.System + "/" + inst.Service, Summary: snapshotSummary(taken.Snapshot.Generation, taken.New)}
		} else if !inst.CopiesLive() {
			out[i] = n.snapshotForBackup(r, s, inst)
		}
	}
	return out
}

const snapshotReasonBackup = "backup"

// takeSnapshotGroupsForBackup takes a snapshot group of each application with several volumes or databases, and returns the snapshots by component.
func (n *Server) takeSnapshotGroupsForBackup(ctx context.Context, states []state.Instance) map[string]agent.Taken {
	cut := map[string]agent.Taken{}
	tried := map[string]bool{}
	for _, listed := range states {
		s := n.cluster.Raft.State()
		inst, exists := s.Instances.Get(listed.Key)
		if !exists || tried[inst.Key] || inst.CopiesLive() || len(plan.CutMates(s, inst)) == 0 {
			continue
		}
		parts := plan.BackupCut(s, inst, time.Now())
		if len(parts) == 1 {
			continue
		}
		for _, part := range parts {
			tried[part.Key] = true
		}
		all, _ := n.cfg.Agent.TakeTogether(ctx, s, parts, snapshotReasonBackup) // a service whose snapshot has failed is retried alone, which reports the error
		for _, taken := range all {
			cut[taken.Snapshot.CustodyKey()] = taken
		}
	}
	return cut
}

func snapshotSummary(generation uint64, isNew bool) string {
	if !isNew {
		return fmt.Sprintf("snapshot %d, unchanged", generation)
	}
	return fmt.Sprintf("snapshot %d", generation)
}

func (n *Server) snapshotForBackup(r *http.Request, s *state.State, inst state.Instance) api.BackupOutcome {
	out := api.BackupOutcome{Name: inst.System + "/" + inst.Service}
	if !s.Custody.Has(inst.CustodyKey()) {
		out.Summary = "the service has not run yet, so it has no data"
		return out
	}
	if _, server, _ := state.SplitCustodyKey(plan.BackedUpIn(s, inst.CustodyKey())); server != inst.Service && (s.Policy(inst.System, inst.Service).Every == 0 || inst.Halted != "") {
		out.Summary = "the service's data is in the snapshot of its database server, " + server
		return out
	}
	if snap, ok := plan.CompleteSnapshot(s, inst.CustodyKey()); ok && inst.Halted != "" && !state.RestsWithData(s, inst) {
		out.Summary = snapshotSummary(snap.Generation, false)
		return out
	}
	if inst.Rests() && !state.ServerIsUp(s, inst) {
		out.Failure, out.Hint = "no new snapshot: the server that has this database is not running", view.Hinted(s, inst.System, "isonomia start "+inst.Service)
		return out
	}
	req := api.SnapshotRequest{System: inst.System, Service: inst.Service, Why: snapshotReasonBackup}
	if types.Of(inst.Spec.Type).Archives {
		req.Why = agent.WhyArchive
	}
	var taken api.SnapshotTaken
	err := retryDuringElections(r.Context(), func() (err error) {
		taken, err = n.cfg.Snapshots.Take(r.Context(), req)
		return err
	})
	if err != nil {
		out.Failure, out.Hint = "no new snapshot: "+cluster.AsError(err).Message, view.Hinted(s, inst.System, cmp.Or(cluster.AsError(err).Hint, "isonomia snapshot "+inst.Service))
		return out
	}
	out.Summary = snapshotSummary(taken.Generation, taken.New)
	return out
}

func retryDuringElections(ctx context.Context, try func() error) (err error) {
	wait.Retry(ctx, electionWaitTimeout, sequenceStepRetryDelay, func() bool {
		err = try()
		return err == nil || cluster.AsError(err).Code != api.CodeNoQuorum && !errors.Is(err, raftfsm.ErrUncertain)
	})
	return err
}

func (n *Server) requestBackupTask(ctx context.Context, names []string, task state.RemoteTask) (index uint64, err error) {
	var cmds []state.Command
	for _, name := range names {
		cmds = append(cmds, state.RequestTask{Name: name, Task: task})
	}
	err = retryDuringElections(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, electionWaitTimeout)
		defer cancel()
		results, err := n.cluster.Raft.Propose(ctx, cmds...)
		if err == nil {
			index = results[0].Index // if the request was refused, backup.Outcome reports why
		}
		return err
	})
	return index, err
}

func (n *Server) awaitBackupTask(ctx context.Context, names []string, task state.RemoteTask, requested uint64) ([]api.BackupOutcome, error) {
	changed, stop := n.cluster.Raft.Watch()
	defer stop()
	out, ended := make([]api.BackupOutcome, len(names)), make([]bool, len(names))
	for led := time.Now(); ctx.Err() == nil && time.Since(led) < electionWaitTimeout; wait.For(ctx, sequenceStepRetryDelay, changed) {
		for i, name := range names {
			if !ended[i] {
				out[i], ended[i] = backup.Outcome(n.cluster.Raft.State(), name, task, requested)
			}
		}
		if !slices.Contains(ended, false) {
			return out, nil
		}
		if n.cluster.Raft.Leader() != "" {
			led = time.Now()
		}
	}
	if ctx.Err() != nil {
		return nil, &api.Error{Code: api.CodeUnreachable, Message: "stopped waiting for the backup task; the cluster's leader continues it in the background", Hint: "See isonomia backup remote list."}
	}
	return nil, &api.Error{Code: api.CodeNoQuorum, Message: "the cluster has no leader; the next leader will continue the backup task", Hint: "See isonomia members."}
}
