package change

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// Tasks finishes accepted commands on the leader: see state.Task. Each step may be repeated by the next leader.
type Tasks struct {
	*Deployer
	// Collect does what POST /v1/gc asks for.
	Collect func(context.Context, api.GCRequest) (api.GC, error)
	// Copy stores the files of a host path as a snapshot, and returns its id. It gives follow a function that tells how far it is.
	Copy func(ctx context.Context, system string, from api.HostPathImport, follow func(progress func() (done, total int64))) (string, error)

	deleted sync.Map // by system: the deletionResult of the last deletion that this node has carried out
}

type deletionResult struct {
	id   string
	done api.GC
}

// taskRetryPause follows a step that has failed for lack of a quorum or of a node.
const taskRetryPause = time.Second

// Lead carries out the open tasks until ctx ends. Only the leader calls it.
func (n *Tasks) Lead(ctx context.Context, _ uint64) {
	changed, stop := n.Cluster.Replica.Watch()
	defer stop()
	var running sync.WaitGroup
	defer running.Wait()
	for begun := map[string]string{}; ctx.Err() == nil; wait.Until(ctx, time.Time{}, changed) {
		for system, k := range n.Cluster.Raft.State().Tasks.All() {
			if k.IsOpen() && begun[system] != k.ID {
				begun[system] = k.ID
				running.Go(func() { n.finish(ctx, system, k.ID) })
			}
		}
	}
}

func (n *Tasks) finish(ctx context.Context, system, id string) {
	for ; ctx.Err() == nil; wait.For(ctx, taskRetryPause) {
		s, err := n.Cluster.Read(ctx)
		if err != nil {
			continue
		}
		switch k := s.Tasks.At(system); {
		case k.ID != id || !k.IsOpen():
			return
		case k.Deletion != nil:
			err = n.delete(ctx, system, k)
		default:
			err = n.importHostPaths(ctx, system, k)
		}
		end := state.EndTask{System: system, ID: id}
		if err != nil {
			e := cluster.AsError(err)
			end.Failure = &state.TaskFailure{Code: e.Code, Message: e.Message, Hint: e.Hint}
		}
		if ctx.Err() == nil && api.CodeOf(err) != api.CodeNoQuorum && n.Cluster.Propose(ctx, end) == nil {
			if err != nil {
				n.Emit(api.Event{Kind: "command-failed", System: system, Message: end.Failure.Message})
			}
			return
		}
	}
}

func deletionTask(req Submission, after uint64) state.Task {
	return state.Task{ID: req.Proposal, By: req.By, Intent: after, Deletion: &state.Deletion{Services: req.Deletes.Services, KeepsSystem: req.Deletes.KeepsSystem}}
}

func (n *Deployer) beginTask(ctx context.Context, system string, k state.Task) error {
	return n.Cluster.Propose(ctx, state.BeginTask{System: system, Task: k})
}

func (n *Tasks) delete(ctx context.Context, system string, k state.Task) error {
	isOurs := func(s *state.State) bool { return s.Tasks.At(system).ID == k.ID && s.Tasks.At(system).IsOpen() }
	s, err := n.await(ctx, func(s *state.State) bool { return !isOurs(s) || s.IsDeletionDue(system) })
	if err != nil || !isOurs(s) {
		return err
	}
	done, err := n.Collect(ctx, api.GCRequest{System: system, Services: k.Deletion.Services, Undeployed: true, KeepsSystem: k.Deletion.KeepsSystem})
	n.deleted.Store(system, deletionResult{k.ID, done})
	return cmp.Or(err, done.Failure())
}

// await returns the first State of this node for which done holds.
func (n *Deployer) await(ctx context.Context, done func(*state.State) bool) (s *state.State, err error) {
	wait.While(ctx, n.Cluster.Raft.Watch, func() bool {
		s = n.Cluster.Raft.State()
		return !done(s)
	})
	return s, context.Cause(ctx)
}

// Delete has the cluster delete undeployed data, or joins the deletion that the request names, and returns the result.
func (n *Tasks) Delete(ctx context.Context, req api.GCRequest) (api.GC, error) {
	system, id := cluster.SystemOf(req.System), cmp.Or(req.Proposal, rand.Text())
	if req.Proposal == "" {
		if err := n.beginTaskAfterOpenOne(ctx, system, state.Task{ID: id, By: access.Asker(ctx, ""), Deletion: deletionOf(req)}); err != nil {
			return api.GC{}, err
		}
	}
	s, err := n.Cluster.Read(ctx)
	if err == nil {
		s, err = n.await(ctx, func(s *state.State) bool { return s.Tasks.At(system).ID != id || !s.Tasks.At(system).IsOpen() })
	}
	if err != nil {
		return api.GC{}, err
	}
	done, err := rpc.OnLeader(ctx, callDeleted, n.Cluster.All, [2]string{system, id}, n.resultOfDeletion)
	switch k := s.Tasks.At(system); {
	case k.ID == id && k.Failure != nil && done.Failure() == nil:
		return done, errorOfTask(k)
	case k.ID != id && err != nil:
		return done, &api.Error{Code: api.CodeNotFound, Message: "the result of this deletion is no longer known", Hint: "See isonomia history and isonomia volumes."}
	case err != nil: // an earlier leader has done it
		done = api.GC{States: []api.CollectedState{}, Snapshots: []api.DroppedSnapshot{}, Unreached: []string{}, Packages: []api.CollectedPackages{}}
	}
	return done, nil
}

// deletionOf limits a deletion to the services that its plan has shown, if there was a plan.
func deletionOf(req api.GCRequest) *state.Deletion {
	services := req.Services
	if req.Planned != nil {
		services = nil
		for _, planned := range req.Planned.States {
			services = append(services, planned.Service)
		}
		services = slices.Compact(slices.Sorted(slices.Values(services)))
	}
	return &state.Deletion{Services: services, KeepsSystem: req.KeepsSystem}
}

// beginTaskAfterOpenOne waits for its turn, because a system has one open task at a time.
func (n *Tasks) beginTaskAfterOpenOne(ctx context.Context, system string, k state.Task) error {
	for {
		if err := n.beginTask(ctx, system, k); api.CodeOf(err) != api.CodeStale {
			return err
		}
		if _, err := n.await(ctx, func(s *state.State) bool { return !s.Tasks.At(system).IsOpen() }); err != nil {
			return err
		}
	}
}

// callDeleted asks the leader what it has deleted for a system and the id of a task.
var callDeleted = rpc.Call[[2]string, api.GC]{Pattern: "POST /deleted", From: rpc.Managers, Idempotent: true, Timeout: cluster.LeaderCallTimeout}

// PeerHandlers returns the handlers of the calls that the Tasks of another node make.
func (n *Tasks) PeerHandlers() []rpc.Handler {
	return []rpc.Handler{rpc.Serve(callDeleted, n.resultOfDeletion)}
}

func (n *Tasks) resultOfDeletion(_ context.Context, of [2]string) (api.GC, error) {
	value, _ := n.deleted.Load(of[0])
	if last, _ := value.(deletionResult); last.id == of[1] {
		return last.done, nil
	}
	return api.GC{}, errors.New("this node has not carried out that deletion")
}

func errorOfTask(k state.Task) error {
	return &api.Error{Code: k.Failure.Code, Message: k.Failure.Message, Hint: k.Failure.Hint}
}
