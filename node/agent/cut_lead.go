package agent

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

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// Each snapshot of data in use is a cut, of one store or of several. One node leads it: it asks the nodes of the stores, and
// has their barrier. No node thaws before all are frozen and the archives have recorded their positions. That is the moment.

// How long the nodes of a cut wait for each other.
const (
	leastWarmPatience = 10 * time.Second
	heldPatience      = 15 * time.Second
	frozenPatience    = 3 * time.Second
	// recordPatience is for another node to store what it has cut, if no person waits for that.
	recordPatience = 2 * time.Second
)

// patienceAt returns how long any node waits for the others at a step; 0: without a limit.
func patienceAt(step rpc.CutStep) time.Duration {
	switch {
	case step > rpc.CutHeld:
		return frozenPatience
	case step == rpc.CutHeld:
		return heldPatience
	}
	return 0
}

// meeting is barrier.meet for one node.
type meeting func(ctx context.Context, step rpc.CutStep, apart []string) (state.Cut, error)

// cutOutcome is what became of one store.
type cutOutcome struct {
	Taken
	err error
}

// cutOutcomes has them by the keys of the instances.
type cutOutcomes map[string]cutOutcome

// cutOne leads a cut for its first store, and returns that one's snapshot.
func (a *Agent) cutOne(ctx context.Context, s *state.State, q rpc.CutRequest) (Taken, error) {
	first := a.leadCut(ctx, s, q)[q.Parts[0].Key]
	return first.Taken, first.err
}

// leadCut returns the outcome for each store of this node. If q.ForAll, it waits for those of the other nodes too.
func (a *Agent) leadCut(ctx context.Context, s *state.State, q rpc.CutRequest) cutOutcomes {
	q.Lead = a.cfg.Node
	b, nodes := a.newBarrier(s, q)
	defer b.leave(a.cfg.Node)
	all := cutOutcomes{}
	answers := make(chan cutOutcomes, len(nodes))
	others := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return node == a.cfg.Node })
	asking, stop := context.WithCancel(ctx)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer stop()
	for _, node := range others {
		asked.Go(func() { answers <- a.askCut(asking, s, node, b, q) })
	}
	if len(others) < len(nodes) {
		all = a.cutHere(ctx, s, q, b.meetingOf(a.cfg.Node))
		if !q.ForAll && all[q.Parts[0].Key].err != nil {
			return all
		}
		b.leave(a.cfg.Node)
	}
	if !q.ForAll {
		defer time.AfterFunc(recordPatience, stop).Stop()
	}
	for range others {
		maps.Copy(all, <-answers)
	}
	return all
}

func (a *Agent) newBarrier(s *state.State, q rpc.CutRequest) (_ *barrier, nodes []string) {
	b := &barrier{arrived: map[string]bool{}, passed: make(chan struct{})}
	for _, part := range q.Parts {
		r := s.Instances.At(part.Key)
		b.arrived[cmp.Or(r.Node, a.cfg.Node)] = false
		b.cut.Stores = append(b.cut.Stores, r.Service)
	}
	slices.Sort(b.cut.Stores)
	b.moment = func() time.Time { return plan.NextMoment(a.cfg.Replica.State(), q.System, time.Now()) }
	b.patience = func(node string, step rpc.CutStep) time.Duration {
		if step == rpc.CutWarm && node == a.cfg.Node && !q.ForAll {
			return min(max(q.Every/2, leastWarmPatience), warmPatience)
		}
		return patienceAt(step)
	}
	return b, state.SortedKeys(b.arrived)
}

func (b *barrier) meetingOf(node string) meeting {
	return func(ctx context.Context, step rpc.CutStep, apart []string) (state.Cut, error) {
		return b.meet(ctx, node, step, apart)
	}
}

// askCut has another node take part. Its ticket lets it reach the barrier.
func (a *Agent) askCut(ctx context.Context, s *state.State, node string, b *barrier, q rpc.CutRequest) cutOutcomes {
	defer b.leave(node)
	q.Ticket = rand.Text()
	a.schedule.meetings.Store(q.Ticket, b.meetingOf(node))
	defer a.schedule.meetings.Delete(q.Ticket)
	var answers map[string]rpc.CutAnswer
	err := errors.New("it is down")
	if !a.cfg.isDown(node) {
		answers, err = rpc.Ask(ctx, rpc.Cut, a.cfg.Peers, node, q)
	}
	if isRefusal := errors.As(err, new(*api.Error)); err != nil && !isRefusal {
		a.cfg.Log.Info("a node did not respond to the request for a snapshot group", "node", s.NodeName(node), "err", err)
		err = fmt.Errorf("node %s does not answer the request for a snapshot", s.NodeName(node))
	}
	all := cutOutcomes{}
	for _, part := range q.Parts {
		answer := answers[part.Key]
		switch r := s.Instances.At(part.Key); {
		case r.Node != node:
		case err != nil:
			all[part.Key] = cutOutcome{err: &api.Error{Code: api.CodeUnreachable, Message: fmt.Sprintf("snapshot of %s on %s: %v", r.Service, s.NodeName(node), err)}}
		case answer.Snapshot.ID == "":
			all[part.Key] = cutOutcome{err: errors.New(cmp.Or(answer.Failure, a.changing(r).Error()))}
		default:
			all[part.Key] = cutOutcome{Taken: Taken{Snapshot: answer.Snapshot, New: answer.New, Pause: answer.Pause, Left: answer.Left}}
		}
	}
	return all
}

// HandleMeet answers a node that has reached a step of a cut which this node leads.
func (a *Agent) HandleMeet(ctx context.Context, q rpc.MeetRequest) (state.Cut, error) {
	meet, leads := a.schedule.meetings.Load(q.Ticket)
	if !leads {
		return state.Cut{}, errLeftOut
	}
	return meet.(meeting)(ctx, q.Step, q.Apart)
}

// HandleCut takes part in a cut. q.Lead must be the node that asks.
func (a *Agent) HandleCut(ctx context.Context, q rpc.CutRequest) (map[string]rpc.CutAnswer, error) {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return nil, err
	}
	if !plan.AdmitsCut(s, q.Lead, a.cfg.Node, plan.StoresOf(s, q.System, q.Service), q.Parts) {
		return nil, &api.Error{Code: api.CodeDenied, Message: s.NodeName(q.Lead) + " is not allowed to request these snapshots"}
	}
	if q.Every > 0 && s.Nodes.At(q.Lead).Server {
		defer a.schedule.cover(q)()
	}
	meet := func(ctx context.Context, step rpc.CutStep, apart []string) (state.Cut, error) {
		return rpc.Ask(ctx, rpc.Meet, a.cfg.Peers, q.Lead, rpc.MeetRequest{Ticket: q.Ticket, Step: step, Apart: apart})
	}
	// The lead may go on without this node. What has been copied is then still worth a snapshot.
	lasting, cancel := a.schedule.outlive(ctx)
	defer cancel()
	answers := map[string]rpc.CutAnswer{}
	for key, got := range a.cutHere(lasting, s, q, meet) {
		answer := rpc.CutAnswer{Snapshot: got.Snapshot, New: got.New, Pause: got.Pause, Left: got.Left}
		if got.err != nil {
			answer = rpc.CutAnswer{Failure: got.err.Error()}
		}
		answers[key] = answer
	}
	return answers, nil
}
