package snapgroup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// How long the nodes of a snapshot group wait for each other at each step.
const (
	minWarmStepTimeout = 10 * time.Second
	maxWarmStepTimeout = 15 * time.Minute
	reserveStepTimeout = 15 * time.Second
	frozenStepTimeout  = 3 * time.Second
	// otherNodesSnapshotTimeout is how long the leading node waits for the other nodes to store their snapshots, if no user is waiting for them.
	otherNodesSnapshotTimeout = 2 * time.Second
)

// barrierTimeoutAtStep returns how long any node waits for the others at a step, or 0 for no limit.
func barrierTimeoutAtStep(step rpc.CutStep) time.Duration {
	switch {
	case step > rpc.CutHeld:
		return frozenStepTimeout
	case step == rpc.CutHeld:
		return reserveStepTimeout
	}
	return 0
}

// barrierWaitFunc waits at the snapshot group's barrier on behalf of one node; see barrier.waitForAllNodes.
type barrierWaitFunc func(ctx context.Context, step rpc.CutStep, apart []string) (state.Cut, error)

type storeResult struct {
	Taken
	err error
}

type storeResults map[string]storeResult

// Take coordinates a snapshot group (snapshots of several volumes and databases at one moment), and returns the snapshot of q.Parts[0].
func (m *Manager) Take(ctx context.Context, s *state.State, q rpc.CutRequest) (Taken, error) {
	first := m.leadGroup(ctx, s, q)[q.Parts[0].Key]
	return first.Taken, first.err
}

// leadGroup leads a snapshot group, and returns the results for this node's parts. If q.ForAll, it also waits for the results of the other nodes.
func (m *Manager) leadGroup(ctx context.Context, s *state.State, q rpc.CutRequest) storeResults {
	q.Lead = m.cfg.Node
	b, nodes := m.newBarrier(s, q)
	defer b.removeNode(m.cfg.Node)
	all := storeResults{}
	answers := make(chan storeResults, len(nodes))
	others := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return node == m.cfg.Node })
	asking, stop := context.WithCancel(ctx)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer stop()
	for _, node := range others {
		asked.Go(func() { answers <- m.askNodeToJoin(asking, s, node, b, q) })
	}
	if len(others) < len(nodes) {
		all = m.takeLocalSnapshots(ctx, s, q, b.waitFuncForNode(m.cfg.Node))
		if !q.ForAll && all[q.Parts[0].Key].err != nil {
			return all
		}
		b.removeNode(m.cfg.Node)
	}
	if !q.ForAll {
		defer time.AfterFunc(otherNodesSnapshotTimeout, stop).Stop()
	}
	for range others {
		maps.Copy(all, <-answers)
	}
	return all
}

func (m *Manager) newBarrier(s *state.State, q rpc.CutRequest) (_ *barrier, nodes []string) {
	b := &barrier{arrived: map[string]bool{}, stepDone: make(chan struct{})}
	for _, part := range q.Parts {
		r := s.Instances.At(part.Key)
		b.arrived[cmp.Or(r.Node, m.cfg.Node)] = false
		b.cut.Stores = append(b.cut.Stores, r.Service)
	}
	slices.Sort(b.cut.Stores)
	b.moment = func() time.Time { return snapshots.NextMoment(m.cfg.Cluster.State(), q.System, time.Now()) }
	b.timeout = func(node string, step rpc.CutStep) time.Duration {
		if step == rpc.CutWarm && node == m.cfg.Node && !q.ForAll {
			return min(max(q.Every/2, minWarmStepTimeout), maxWarmStepTimeout)
		}
		return barrierTimeoutAtStep(step)
	}
	return b, state.SortedKeys(b.arrived)
}

func (b *barrier) waitFuncForNode(node string) barrierWaitFunc {
	return func(ctx context.Context, step rpc.CutStep, apart []string) (state.Cut, error) {
		return b.waitForAllNodes(ctx, node, step, apart)
	}
}

// askNodeToJoin makes another node take part in a snapshot group. The random ticket in the request gives that node access to the barrier.
func (m *Manager) askNodeToJoin(ctx context.Context, s *state.State, node string, b *barrier, q rpc.CutRequest) storeResults {
	defer b.removeNode(node)
	q.Ticket = rand.Text()
	m.barriers.Store(q.Ticket, b.waitFuncForNode(node))
	defer m.barriers.Delete(q.Ticket)
	var answers map[string]rpc.CutAnswer
	err := errors.New("it is down")
	if !m.cfg.Cluster.State().Nodes.At(node).Down {
		answers, err = rpc.Ask(ctx, rpc.Cut, m.cfg.Peers, node, q)
	}
	if isRefusal := errors.As(err, new(*api.Error)); err != nil && !isRefusal {
		m.cfg.Log.Info("a node did not respond to the request for a snapshot group", "node", s.NodeName(node), "err", err)
		err = fmt.Errorf("node %s does not answer the request for a snapshot", s.NodeName(node))
	}
	all := storeResults{}
	for _, part := range q.Parts {
		answer := answers[part.Key]
		switch r := s.Instances.At(part.Key); {
		case r.Node != node:
		case err != nil:
			all[part.Key] = storeResult{err: &api.Error{Code: api.CodeUnreachable, Message: fmt.Sprintf("snapshot of %s on %s: %v", r.Service, s.NodeName(node), err)}}
		case answer.Snapshot.ID == "":
			all[part.Key] = storeResult{err: errors.New(cmp.Or(answer.Failure, m.cfg.Changing(r).Error()))}
		default:
			all[part.Key] = storeResult{Snapshot: answer.Snapshot, New: answer.New, Pause: answer.Pause, Left: answer.Left}
		}
	}
	return all
}

// HandleMeet serves a node that has reached a step of a snapshot group that this node leads.
func (m *Manager) HandleMeet(ctx context.Context, q rpc.MeetRequest) (state.Cut, error) {
	meet, leads := m.barriers.Load(q.Ticket)
	if !leads {
		return state.Cut{}, errLeftOutOfGroup
	}
	return meet.(barrierWaitFunc)(ctx, q.Step, q.Apart)
}

// HandleCut takes part in a snapshot group that another node leads. q.Lead must be the node that sent the request.
func (m *Manager) HandleCut(ctx context.Context, q rpc.CutRequest) (map[string]rpc.CutAnswer, error) {
	s, err := m.cfg.Cluster.Read(ctx)
	if err != nil {
		return nil, err
	}
	if !snapshots.AdmitsCut(s, q.Lead, m.cfg.Node, query.StoresOf(s, q.System, q.Service), q.Parts) {
		return nil, &api.Error{Code: api.CodeDenied, Message: s.NodeName(q.Lead) + " is not allowed to request these snapshots"}
	}
	if q.Every > 0 && s.Nodes.At(q.Lead).Server {
		defer m.schedule.markRunning(q)()
	}
	meet := func(ctx context.Context, step rpc.CutStep, apart []string) (state.Cut, error) {
		return rpc.Ask(ctx, rpc.Meet, m.cfg.Peers, q.Lead, rpc.MeetRequest{Ticket: q.Ticket, Step: step, Apart: apart})
	}
	// The leading node may continue without this node and cancel its request. The data copied by then is still worth a snapshot.
	lasting, cancel := wait.Detach(ctx, m.ended)
	defer cancel()
	answers := map[string]rpc.CutAnswer{}
	for key, got := range m.takeLocalSnapshots(lasting, s, q, meet) {
		answer := rpc.CutAnswer{Snapshot: got.Snapshot, New: got.New, Pause: got.Pause, Left: got.Left}
		if got.err != nil {
			answer = rpc.CutAnswer{Failure: got.err.Error()}
		}
		answers[key] = answer
	}
	return answers, nil
}
