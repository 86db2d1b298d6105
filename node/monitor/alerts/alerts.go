// Package alerts notifies alert receivers of the cluster's problems. health.Alerting decides which alerts are due, package notify delivers the
// messages, and this package runs the loop between them.
//
// The leader records in State which alerts each receiver is due, sends them, and then records the delivery. So a crash may repeat a message, but
// never loses one. Without a quorum, the raft servers do the same for the single alert no_quorum, each in a local file: see outage.go.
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
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	checkIntervalPerNode = 50 * time.Millisecond // a large cluster is checked less often: at most 20 nodes per second
	maxAlertsPerCommand  = 128                   // keeps a Raft log entry from becoming too large

	// Bounds of the timeout for the nodes' answers to a check, sized for a LAN.
	minObserveTimeout = 500 * time.Millisecond
	maxObserveTimeout = 5 * time.Second
)

// Replica is this node's copy of the replicated cluster State.
type Replica interface {
	Watch() (changed <-chan struct{}, stop func())
	Leader() string
	Read(context.Context) (*state.State, error)
}

// Config holds the settings and dependencies of an Alerter.
type Config struct {
	Node    string
	File    string // path of the file that stores the no_quorum alert while the Raft log cannot be written
	Allowed rights.Source
	Log     *slog.Logger
	Replica Replica
	Known   func() *state.State // returns the newest committed State, even after a boot without a quorum
	Propose func(context.Context, state.Command) error
	Keys    func(state.Cluster) ([][]byte, error) // returns the managers' encryption keys
	// Observe asks all nodes about the health of all systems. ObserveCluster uses only what this node knows.
	Observe        func(ctx context.Context, s *state.State, patience time.Duration) health.Observations
	ObserveCluster func(*state.State) health.Observations
	AskOutage      func(ctx context.Context, node string) (Outage, error)
	// Emit adds an event to this node's event log, and Emitted returns the events in that log.
	Emit    func(api.Event)
	Emitted func() []api.Event
}

// Alerter runs on every node, and sends the alerts for which that node is responsible.
type Alerter struct {
	cfg    Config
	outage atomic.Pointer[state.Alert] // the no_quorum alert, as stored in Config.File; nil if there is no outage

	// Only Run uses the fields below.
	leadingSince  time.Time // since when this node has been checking successfully as the leader
	logLostAt     time.Time // since when checks have found the Raft log unavailable
	logLastSeenAt time.Time // time of the last check that found the Raft log available
	receivers     map[string]*receiverState
	open          health.OpenProblems // problems whose beginning this node has logged as an event
	openUpdatedAt time.Time           // when the set of open problems was last updated
	leaderless    bool                // there was no leader when the set of open problems was last updated
	senders       sync.WaitGroup
	finished      chan struct{} // signals that a delivery attempt has ended; capacity 1
}

// New returns an Alerter, which sends no alerts until Run is called.
func New(cfg Config) *Alerter {
	a := &Alerter{cfg: cfg, receivers: map[string]*receiverState{}, finished: make(chan struct{}, 1)}
	a.loadOutageAlert()
	a.loadOpenProblems()
	return a
}

// Run sends alerts until ctx ends. Even without receivers, it emits an event when a problem begins or ends.
func (a *Alerter) Run(ctx context.Context) error {
	changed, stop := a.cfg.Replica.Watch()
	defer stop()
	defer a.senders.Wait()
	var checked time.Time
	for ctx.Err() == nil {
		s := a.cfg.Known()
		if s.Receivers.Len() == 0 || !a.HasKeys(s) && a.outage.Load() == nil {
			if s.Cluster.ID != "" {
				a.saveOutageAlert(nil)
			}
			checked, a.leadingSince, a.logLostAt = time.Time{}, time.Time{}, time.Time{}
			wait.Until(ctx, a.emitProblemEventsIfDue(ctx, s), changed)
			continue
		}
		a.recordFinishedDeliveries(ctx)
		if time.Since(checked) >= alertCheckInterval(s) {
			checked = time.Now()
			a.checkAlerts(ctx, checked)
			a.emitProblemEventsIfDue(ctx, s)
		}
		wait.Until(ctx, checked.Add(alertCheckInterval(s)), changed, a.finished)
	}
	return nil
}

// HasKeys reports whether this node can decrypt the receivers' secrets. Only raft servers can.
func (a *Alerter) HasKeys(s *state.State) bool { return s.Cluster.Sealed[a.cfg.Node] != nil }

func alertCheckInterval(s *state.State) time.Duration {
	return max(health.AlertTiming(s).Check, time.Duration(s.Nodes.Len())*checkIntervalPerNode)
}

func healthObservationTimeout(s *state.State) time.Duration {
	return min(max(alertCheckInterval(s)/3, minObserveTimeout), maxObserveTimeout)
}

func (a *Alerter) checkAlerts(ctx context.Context, now time.Time) {
	err := a.checkWithQuorum(ctx, now)
	_, refused := errors.AsType[*state.ResultError](err) // a refused command is no outage; the next check starts from the newer State
	switch {
	case ctx.Err() != nil:
	case err == nil || refused:
		a.logLostAt, a.logLastSeenAt = time.Time{}, now
	case a.logLostAt.IsZero(): // wait for a second failure, because this may be only an election
		a.logLostAt, a.leadingSince = now, time.Time{}
	default:
		a.leadingSince = time.Time{}
		a.checkWithoutQuorum(ctx, now, err)
	}
}

func (a *Alerter) checkWithQuorum(ctx context.Context, now time.Time) error {
	leader := a.cfg.Replica.Leader()
	if leader == "" {
		return rpc.ErrNoLeader
	}
	if err := a.moveOutageAlertToState(ctx, now); err != nil || leader != a.cfg.Node {
		a.leadingSince = time.Time{}
		return err
	}
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	seen := a.cfg.Observe(ctx, s, healthObservationTimeout(s))
	if seen.Leader != a.cfg.Node || a.cfg.Replica.Leader() != a.cfg.Node {
		return rpc.ErrNoLeader
	}
	if a.leadingSince.IsZero() {
		a.leadingSince = now
	}
	present := newProblemCheckResult(s, health.Problems(s, seen))
	a.emitProblemEvents(s, seen, present)
	al := health.Alerting{State: a.cfg.Known(), Now: now, Watching: a.leadingSince}
	if err := a.proposeAlerts(ctx, al.Track(present.alerts, health.Hidden(s, seen, present.alerts))); err != nil {
		return err
	}
	al.State = a.cfg.Known()
	a.startDueDeliveries(ctx, al, present)
	return nil
}

// proposeAlerts commits a change of the alerts to State, in several commands if it is large. An empty change is skipped.
func (a *Alerter) proposeAlerts(ctx context.Context, change state.RecordAlerts) error {
	for alerts := range slices.Chunk(change.Set, maxAlertsPerCommand) {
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
