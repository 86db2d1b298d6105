// Package alerts tells receivers of the cluster's problems. health.Alerting decides, package notify delivers, and this
// package has the loop between them.
//
// The leader writes to the log what each receiver is owed, sends it, and then writes that it has arrived. So a crash
// repeats a message and never loses one. Without a log, raft servers do the same for the one alert no_quorum with a
// file each: see outage.go.
package alerts

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const (
	checkPerNode = 50 * time.Millisecond // a large cluster is checked less often: 20 nodes a second at most
	perCommand   = 128                   // alerts, so that an entry of the log is never too large

	// Bounds of the wait for the answers of nodes on a LAN.
	leastPatience = 500 * time.Millisecond
	mostPatience  = 5 * time.Second
)

// Replica is this node's view of the log.
type Replica interface {
	Watch() (changed <-chan struct{}, stop func())
	Leader() string
	Read(context.Context) (*state.State, error)
}

// Config is what an Alerter needs.
type Config struct {
	Node      string // id
	File      string // for the alert that is kept without a log
	AllowRoot bool
	Log       *slog.Logger
	Replica   Replica
	Known     func() *state.State // the newest committed State, also after a boot without a quorum
	Propose   func(context.Context, state.Command) error
	Keys      func(state.Cluster) ([][]byte, error) // of managers
	// Observe asks the nodes about all systems. ObserveCluster asks nobody.
	Observe        func(ctx context.Context, s *state.State, patience time.Duration) health.Observations
	ObserveCluster func(*state.State) health.Observations
	AskOutage      func(ctx context.Context, node string) (Outage, error)
	// Emit adds an event of this node, and Emitted returns those that it has.
	Emit    func(api.Event)
	Emitted func() []api.Event
}

// Alerter sends the alerts of one node.
type Alerter struct {
	cfg    Config
	outage atomic.Pointer[state.Alert] // what Config.File has; nil if nothing

	// The rest belongs to Run.
	leading    time.Time // since when this node's checks as the leader have succeeded
	lost       time.Time // since when its checks have found no log
	lastFine   time.Time // of the last check that found one
	lines      map[string]*line
	open       health.OpenProblems // that have an event of their beginning on this node
	chronicled time.Time           // when those were last brought up to date
	leaderless bool                // at that time
	senders    sync.WaitGroup
	finished   chan struct{} // capacity 1: an attempt has ended
}

// New returns an Alerter that sends nothing by itself before Run.
func New(cfg Config) *Alerter {
	a := &Alerter{cfg: cfg, lines: map[string]*line{}, finished: make(chan struct{}, 1)}
	a.loadOutage()
	a.resumeChronicle()
	return a
}

// Run sends alerts until ctx ends. With or without receivers, it makes events of problems.
func (a *Alerter) Run(ctx context.Context) error {
	changed, stop := a.cfg.Replica.Watch()
	defer stop()
	defer a.senders.Wait()
	var checked time.Time
	for ctx.Err() == nil {
		s := a.cfg.Known()
		if s.Receivers.Len() == 0 || !a.HasKeys(s) && a.outage.Load() == nil {
			if s.Cluster.ID != "" {
				a.keepOutage(nil)
			}
			checked, a.leading, a.lost = time.Time{}, time.Time{}, time.Time{}
			wait.Until(ctx, a.chronicleIfDue(ctx, s), changed)
			continue
		}
		a.settle(ctx)
		if time.Since(checked) >= interval(s) {
			checked = time.Now()
			a.check(ctx, checked)
			a.chronicleIfDue(ctx, s)
		}
		wait.Until(ctx, checked.Add(interval(s)), changed, a.finished)
	}
	return nil
}

// HasKeys reports whether this node can decrypt receivers, as raft servers can.
func (a *Alerter) HasKeys(s *state.State) bool { return s.Cluster.Sealed[a.cfg.Node] != nil }

func interval(s *state.State) time.Duration {
	return max(health.AlertTiming(s).Check, time.Duration(s.Nodes.Len())*checkPerNode)
}

func patience(s *state.State) time.Duration {
	return min(max(interval(s)/3, leastPatience), mostPatience)
}

func (a *Alerter) check(ctx context.Context, now time.Time) {
	err := a.checkWithLog(ctx, now)
	_, refused := errors.AsType[*state.ResultError](err) // the next check begins with the newer State
	switch {
	case ctx.Err() != nil:
	case err == nil || refused:
		a.lost, a.lastFine = time.Time{}, now
	case a.lost.IsZero(): // it may be only an election
		a.lost, a.leading = now, time.Time{}
	default:
		a.leading = time.Time{}
		a.checkWithoutLog(ctx, now, err)
	}
}

func (a *Alerter) checkWithLog(ctx context.Context, now time.Time) error {
	leader := a.cfg.Replica.Leader()
	if leader == "" {
		return peer.ErrNoLeader
	}
	if err := a.handOver(ctx, now); err != nil || leader != a.cfg.Node {
		a.leading = time.Time{}
		return err
	}
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	seen := a.cfg.Observe(ctx, s, patience(s))
	if seen.Leader != a.cfg.Node || a.cfg.Replica.Leader() != a.cfg.Node {
		return peer.ErrNoLeader
	}
	if a.leading.IsZero() {
		a.leading = now
	}
	present := lookAt(s, health.Problems(s, seen))
	a.chronicle(s, seen, present)
	al := health.Alerting{State: a.cfg.Known(), Now: now, Watching: a.leading}
	if err := a.record(ctx, al.Track(present.alerts, health.Hidden(s, seen, present.alerts))); err != nil {
		return err
	}
	al.State = a.cfg.Known()
	a.dispatch(ctx, al, present)
	return nil
}

// record writes a change to the log, unless it is empty.
func (a *Alerter) record(ctx context.Context, change state.RecordAlerts) error {
	for alerts := range slices.Chunk(change.Set, perCommand) {
		change.Set = alerts
		if err := a.cfg.Propose(ctx, change); err != nil {
			return err
		}
		change = state.RecordAlerts{}
	}
	if len(change.Drop)+len(change.Failures) == 0 {
		return nil
	}
	return a.cfg.Propose(ctx, change)
}
