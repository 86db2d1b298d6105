package change

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

const (
	maxTicketLength = 64
	// waitWithoutTicket is how long a node holds a request that meets a running deployment. Clients allow a minute for the answer.
	waitWithoutTicket = 20 * time.Second
	// deletionReportInterval is short, because a new leader knows of a deletion only from the next report.
	deletionReportInterval = 200 * time.Millisecond
	deletionReportTimeout  = 2 * time.Second
)

// deployQueues has the waiting deployments of each system, and the deletions that they wait for. Only the leader uses it.
type deployQueues struct {
	// admitted is held for reading from the moment that a change finds nothing to wait for, until it is in the log.
	admitted sync.RWMutex

	mu        sync.Mutex
	bySystem  map[string]reconcile.Queue
	deletions reconcile.Deletions
}

// isQueued reports whether changes of a kind keep their order. The others replace no model, or must be able to end a running deployment.
func isQueued(kind string) bool { return kind != state.KindRollback && !state.IsAdjustment(kind) }

// ask records that a change asks for its turn, or leaves.
func (q *deployQueues) ask(s *state.State, req api.TurnRequest, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := q.bySystem[req.System]
	if req.Leave {
		queue = queue.Without(req.Ticket, now)
	} else {
		_, isBusy := state.RunningChange(s, req.System, req.Kind)
		isBusy = isBusy || q.deletions.HoldUp(req.System, req.Kind, now) || s.HoldingTask(req.System, req.Kind) != nil
		queue = queue.With(reconcile.Waiter{Ticket: req.Ticket, By: req.By, Since: now.Add(-req.Waited)}, isBusy, now)
	}
	if q.bySystem == nil {
		q.bySystem = map[string]reconcile.Queue{}
	}
	if q.bySystem[req.System] = queue; len(queue) == 0 {
		delete(q.bySystem, req.System)
	}
}

// busyWith describes the work under way that a change has to wait for; "" = nothing.
func (q *deployQueues) busyWith(s *state.State, system, kind string, now time.Time) string {
	if g, running := state.RunningChange(s, system, kind); running {
		return describeRunningChange(g)
	}
	if k := s.HoldingTask(system, kind); k != nil {
		return view.DescribeTask(*k)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.deletions.HoldUp(system, kind, now) {
		return "the deletion of undeployed data"
	}
	return ""
}

// waitsFor is like busyWith, and also counts the deployments that are waiting already.
func (q *deployQueues) waitsFor(s *state.State, system, kind, ticket string, now time.Time) string {
	if work := q.busyWith(s, system, kind, now); work != "" {
		return work
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if first, waits := q.bySystem[system].Ahead(ticket, now); waits && isQueued(kind) {
		return "a deployment by " + first.By + " that was waiting first"
	}
	return ""
}

// recordDeletion returns once every change that could miss the deletion is in the log, where the deleting nodes will find it.
func (q *deployQueues) recordDeletion(_ context.Context, d reconcile.Deletion) (rpc.None, error) {
	q.mu.Lock()
	isNew := !d.Ended && !slices.ContainsFunc(q.deletions, func(known reconcile.Deletion) bool { return known.ID == d.ID })
	q.deletions = q.deletions.With(d, time.Now())
	q.mu.Unlock()
	if isNew {
		q.admitted.Lock()
		defer q.admitted.Unlock()
	}
	return rpc.None{}, nil
}

// HoldForDeletion makes the deployments and rollbacks of a system wait until release is called.
func (n *Deployer) HoldForDeletion(ctx context.Context, system string) (release func()) {
	d := reconcile.Deletion{ID: rand.Text(), System: system}
	report := func() {
		// A cancelled report could arrive after the last one. An error stops nothing: no deployment begins without a leader either, and a
		// deletion may be what frees a full disk.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deletionReportTimeout)
		defer cancel()
		_, _ = rpc.OnLeader(ctx, callDeletion, n.Cluster.All, d, n.queues.recordDeletion)
	}
	report()
	held, end := context.WithCancel(context.WithoutCancel(ctx))
	var reporting sync.WaitGroup
	reporting.Go(func() {
		for wait.For(held, deletionReportInterval); held.Err() == nil; wait.For(held, deletionReportInterval) {
			report()
		}
	})
	return func() {
		end()
		reporting.Wait()
		d.Ended = true
		report()
	}
}

func describeRunningChange(g state.Generation) string {
	what := g.Kind
	if state.IsAdjustment(g.Kind) {
		what = cmp.Or(g.Why, what)
	}
	return fmt.Sprintf("generation %d (%s, by %s)", g.Number, what, g.By)
}

// Turn answers whether a change may be sent now. The answer is advice: ComposeHere decides.
func (n *Deployer) Turn(ctx context.Context, req api.TurnRequest) (api.Turn, error) {
	req.System, req.By = cluster.SystemOf(req.System), access.Asker(ctx, req.By)
	if req.Ticket == "" || len(req.Ticket) > maxTicketLength {
		return api.Turn{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the request needs a ticket of 1 to %d characters", maxTicketLength)}
	}
	return rpc.OnLeader(ctx, callTurn, n.Cluster.All, req, func(ctx context.Context, req api.TurnRequest) (api.Turn, error) {
		if req.Unchanged != nil {
			return api.Turn{}, n.recordUnchanged(ctx, req.System, *req.Unchanged, req.By)
		}
		s, now := n.Cluster.Raft.State(), time.Now()
		if isQueued(req.Kind) && s.Systems.Has(req.System) {
			n.queues.ask(s, req, now)
		}
		return api.Turn{WaitsFor: n.queues.waitsFor(s, req.System, req.Kind, req.Ticket, now)}, nil
	})
}

// awaitRunningChange waits for a running deployment on behalf of a caller that has no place in the queue, and would otherwise ask again at once.
func (n *Deployer) awaitRunningChange(ctx context.Context, req api.DeployRequest) {
	changed, stop := n.Cluster.Raft.Watch()
	defer stop()
	for deadline := time.Now().Add(waitWithoutTicket); ctx.Err() == nil && time.Now().Before(deadline); wait.Until(ctx, deadline, changed) {
		s := n.Cluster.Raft.State()
		g, running := state.RunningChange(s, cluster.SystemOf(req.System), req.Kind)
		k := s.HoldingTask(cluster.SystemOf(req.System), req.Kind)
		if isHeld := k != nil && k.ID != req.Proposal; !running && !isHeld || g.Number > req.Base { // the plan is stale, or this request is a repetition and has made that generation
			return
		}
	}
}
