// Package leader does the work of the cluster's leader. It marks nodes as down, moves their services to the remaining
// nodes, ends deployments and grants leases.
//
// reconcile.Decide makes the decisions. This package watches the other nodes, proposes those decisions, and keeps none
// of them beyond the term.
package leader

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// Replica is this node's part in the replicated log.
type Replica interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	Servers() []raftfsm.Server
	ProposeLocal(context.Context, ...state.Command) ([]state.Result, error) // fails unless this node leads
}

// Members is the mesh's view of the other nodes.
type Members interface {
	Heard(node string) time.Time
	Status(node string) mesh.Status
	Probe(ctx context.Context, node string) error
}

// Config is what a Leader needs.
type Config struct {
	Node    string // this node's id
	Replica Replica
	Members Members
	Parse   config.Parser                                                              // of models, from a cache
	SealCA  func(s *state.State, nodes []string) (sealed map[string][]byte, err error) // seals the CA's key to nodes
	// ReplaceKeys makes new keys in place of those that a removed node knows; servers may sign with the CA's.
	ReplaceKeys func(s *state.State, servers []string) (state.ReplaceKeys, error)
	// SealSecrets lets nodes read the secrets of the services that are to run there.
	SealSecrets func(s *state.State) ([]state.Command, error)
	// ReadIndex proves that this node leads, without a write to any disk.
	ReadIndex func(context.Context) (uint64, error)
	Emit      func(api.Event)
	Log       *slog.Logger
	// Slack returns how much longer than on a LAN the nodes may take to answer. Optional.
	Slack func(nodes ...string) time.Duration
	// Reach returns nil if the witness gets an answer from the node. Optional.
	Reach func(ctx context.Context, witness, node string) error
	// Uploading returns the keys of the snapshots that must stay until a backup has ended. Optional.
	Uploading func() map[string]bool
	// Memory returns what the nodes have last measured. Optional.
	Memory func() plan.MemoryUse
}

// Leader is on every node, and does its work while that node leads.
type Leader struct {
	cfg  Config
	down downtimes
}

// New returns a Leader that does not lead yet.
func New(cfg Config) *Leader { return &Leader{cfg: cfg} }

// Lead does the leader's work in one term, until ctx ends with it.
func (l *Leader) Lead(ctx context.Context, term uint64) {
	l.cfg.Log.Info("leading", "term", term)
	l.cfg.Emit(api.Event{Kind: "leader", Message: "this node is the leader now"})
	defer l.cfg.Log.Info("this node is no longer the leader", "term", term)
	w := newWatchman(l)
	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	loops.Go(func() { w.run(ctx) })
	l.upgradeOutdatedState(ctx, w)
	for _, loop := range []func(context.Context){l.keepSealed, l.trimSnapshots, l.emitReplicationEvents} {
		loops.Go(func() { loop(ctx) })
	}
	l.decide(ctx, w)
}

// decide proposes what follows from each State and from what the watchman hears.
func (l *Leader) decide(ctx context.Context, w *watchman) {
	changed, stop := l.cfg.Replica.Watch()
	defer stop()
	var memory reconcile.Memory
	var refused refusals
	elected := time.Now()
	for ctx.Err() == nil {
		s, view := l.cfg.Replica.State(), w.view()
		view.Elected = elected
		if l.cfg.Memory != nil {
			view.Memory = l.cfg.Memory()
		}
		cmds, next, wake := reconcile.Decide(s, view, memory, time.Now()) // not UTC, which drops the monotonic clock that leases need
		if len(cmds) == 0 {
			memory = next
			wait.Until(ctx, wake, changed, w.changed)
			continue
		}
		if why := l.propose(ctx, cmds); why != "" {
			drain(changed) // that was the refusal itself
			wait.For(ctx, refusedPause)
			wait.For(ctx, refused.pause(why), changed, w.changed)
			continue
		}
		memory, refused = next, refusals{}
	}
}

// refusedPause is the least time between a decision that was refused and the next.
const refusedPause = 100 * time.Millisecond

// refusals counts how often in a row a decision was refused for the same reason.
type refusals struct {
	why   string
	count int
}

// pause returns the backoff to add to refusedPause; a change of State ends it. It is zero at the first refusal, which
// only means that State has changed. Then it doubles, up to ten seconds, so that repeated refusals do not fill the log.
func (r *refusals) pause(why string) time.Duration {
	if why != r.why {
		*r = refusals{why: why}
	}
	r.count++
	if r.count == 1 {
		return 0
	}
	return min(refusedPause<<min(r.count-1, 10), 10*time.Second)
}

// drain takes what a channel holds.
func drain(c <-chan struct{}) {
	select {
	case <-c:
	default:
	}
}

// propose writes a decision to the log, in this term only. It returns why that was refused: State has moved, or the term ended.
func (l *Leader) propose(ctx context.Context, cmds []state.Command) (refused string) {
	groups, err := codec.Group(cmds)
	if err != nil {
		l.cfg.Log.Error("the leader cannot write a decision to the Raft log", "err", err)
		return err.Error()
	}
	for _, group := range groups {
		results, err := l.cfg.Replica.ProposeLocal(ctx, group...)
		if err != nil {
			if ctx.Err() == nil {
				l.cfg.Log.Warn("proposing a decision to the other voters failed", "err", err)
			}
			return err.Error()
		}
		for i, r := range results {
			if r.Code != state.OK {
				l.cfg.Log.Info("decision refused", "command", fmt.Sprintf("%T", group[i]), "reason", r.Message)
				return fmt.Sprintf("%T: %s", group[i], r.Message)
			}
		}
	}
	s := l.cfg.Replica.State()
	for _, c := range cmds {
		if e := Event(s, c); e.Kind != "" {
			l.cfg.Emit(e)
		}
	}
	return ""
}

// Event returns the event that describes a decision. Its Kind is empty if the decision needs no event.
func Event(s *state.State, c state.Command) api.Event {
	switch c := c.(type) {
	case state.MarkDown:
		return api.Event{Kind: "down", Message: "node " + s.NodeName(c.ID) + " is down: " + c.Why}
	case state.Fence:
		return api.Event{Kind: "fenced", Message: "node " + s.NodeName(c.ID) + " is still down: services with a short lease have stopped on that node, but others may still be running"}
	case state.ExpireLeases:
		return api.Event{Kind: "lease", Message: fmt.Sprintf("the leases of node %s that last up to %v have expired, so the services that needed them may start on other nodes", s.NodeName(c.Node), c.Term)}
	case state.TakeOver:
		snap := s.Snapshots.At(state.SnapshotKey(c.System, c.Service, c.Container, c.Snapshot))
		return api.Event{Kind: "take-over", System: c.System, Service: c.Service, Message: snapshots.GoesOnFrom(s, snap, c.Node) + ", which is down"}
	case state.FallBack:
		system, service, _ := state.SplitCustodyKey(c.Component)
		return api.Event{Kind: "take-over", System: system, Service: service, Message: plan.DescribeFallBack(s, c)}
	case state.MarkUp:
		return api.Event{Kind: "up", Message: "node " + s.NodeName(c.ID) + " is back"}
	case state.Upgrade:
		if s.Systems.Len() > 0 { // it is no new cluster
			return api.Event{Kind: "upgraded", Message: "the cluster is upgraded, so the new behaviour of this release takes effect; see the upgrade steps in CHANGELOG.md. " +
				"If this cluster has no recovery key yet, make one: isonomia recovery-key FILE"}
		}
	case state.Begin:
		g, _ := s.Generation(c.System, s.Systems.At(c.System).Generation)
		changes, _ := plan.ChangesOf(s, g)
		return api.Event{Kind: c.Kind, System: c.System, Services: diff.ServicesOf(changes), Message: c.Why}
	case state.Finish:
		return api.Event{Kind: string(c.Outcome), System: c.System, Message: strings.TrimSuffix(fmt.Sprintf("generation %d: %s", c.Generation, c.Reason), ": ")}
	}
	return api.Event{}
}
