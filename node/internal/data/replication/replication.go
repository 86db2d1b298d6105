// Package replication keeps a node's part in the replication of database servers: the commit rule and the slots where it has
// the primary, and a standby where State names it as a replica.
package replication

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const (
	busyPoll       = 100 * time.Millisecond // while something is about to happen
	idlePoll       = time.Second
	requestTimeout = 5 * time.Second // of a proposal, a query, or a question to another node
)

// Cluster is this node's copy of State, and the way to change it.
type Cluster interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	Wait(ctx context.Context, index uint64) (*state.State, error)
	Propose(context.Context, ...state.Command) ([]state.Result, error)
}

// Config is what a Manager needs.
type Config struct {
	Node    string // this node's id
	Cluster Cluster
	Modules map[string]activate.Replicator // by type, which is the container in a server's custody key
	Peers   *peer.Client
	Log     *slog.Logger

	Emit      func(api.Event)
	SoleVoter func() bool
	// Booting reports whether the agent still waits for a newer State than its journal's. Offline says that none came.
	Booting, Offline func() bool
	StateDir         func(component string) string
	// Instance describes a server as if it were on this node. It returns a Refusal if the node may not run it.
	Instance func(context.Context, *state.State, state.Instance) (activate.Instance, error)
	// AwaitRoutes returns when connections of services follow a State.
	AwaitRoutes func(context.Context, *state.State)
	// Starts reports whether the agent is starting an instance now. A start has its own deadline.
	Starts func(instance string) bool
	// Sick reports whether the disk is full or fails. Then only ProposeAround may reach the leader.
	Sick          func() bool
	ProposeAround func(context.Context, ...state.Command) ([]state.Result, error)
	// KeepStray saves stopped data that have no custody as a stray snapshot.
	KeepStray func(context.Context, state.InstanceSpec, Worth) error
	// Entrust gets the key of a component's snapshots. State keeps its readers, and so knows every node that has had the data.
	Entrust func(_ context.Context, component string) error
	// BeforeSwitchover is called on the primary's node while it still serves.
	BeforeSwitchover func(context.Context, state.Instance)

	Mirror MirrorConfig
}

// Worth says what data may have that are about to be replaced.
type Worth int

// Worths.
const (
	Unacknowledged Worth = iota // only commits that no client was told of
	OtherHistory                // commits from before a restore or a take-over
	LostCommits                 // acknowledged ones that the primary lacks
)

// Refusal says that a server asks for rights which this node does not give.
type Refusal struct{ Reason error }

func (r Refusal) Error() string { return r.Reason.Error() }

// Manager runs one loop for each primary on this node, and one for each replica.
type Manager struct {
	cfg     Config
	ask     func(ctx context.Context, node string, timeout time.Duration, q Question) (Answer, error)
	syncDir func(dir string) error
	data    locks.ByName  // by component: held for a pass of its replica, and by Exclude
	ended   chan struct{} // capacity 1: a loop has ended

	comparing sync.Mutex // held while a part of any mirror is compared, and for the pause after it

	mu        sync.Mutex // guards the maps, and what the loops say it does
	primaries map[string]*primary
	replicas  map[string]*replica
	mirrors   map[string]*mirror
}

// New returns a Manager that does nothing before Run.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, syncDir: durable.SyncDir, ended: make(chan struct{}, 1), primaries: map[string]*primary{}, replicas: map[string]*replica{}}
	m.ask = m.askPeer
	m.mirrors = map[string]*mirror{}
	return m
}

// module returns that of a component; nil if its type is from a later release. Such a component gets no loop.
func (m *Manager) module(component string) activate.Replicator {
	_, _, typ := state.SplitCustodyKey(component)
	return m.cfg.Modules[typ]
}

func (m *Manager) member(component string) engine.Member {
	return m.module(component).Member(m.cfg.StateDir(component))
}

// standbys returns the components that have one running.
func (m *Manager) standbys(ctx context.Context) (all []string) {
	for _, module := range m.cfg.Modules {
		components, _ := module.Standbys(ctx) // a keeper that does not answer is replaced, and its standbys end with it
		all = append(all, components...)
	}
	return all
}

// loop is the common part of primary and replica.
type loop struct {
	*Manager
	component string
	wake      chan struct{} // capacity 1
	seen      string        // what concerned it of the last State; guarded by mu
}

func (m *Manager) newLoop(component string) loop {
	return loop{Manager: m, component: component, wake: make(chan struct{}, 1)}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// notice wakes the loop if s concerns it. So other deployments cause no queries.
func (l *loop) notice(s *state.State) {
	server, runs := reconcile.ReplicatedServer(s, l.component)
	_, _, due := reconcile.Promotion(s, l.component, l.cfg.Node)
	blocked := state.CommitRuleOf(s, l.component, l.cfg.Node).Blocked
	if now := fmt.Sprint(s.Replication.At(l.component), server.Key, server.Phase, runs, due, blocked); now != l.seen {
		l.seen = now
		signal(l.wake)
	}
}

// Run works until ctx ends. The standbys keep running.
func (m *Manager) Run(ctx context.Context) {
	changed, stop := m.cfg.Cluster.Watch()
	defer stop()
	var loops sync.WaitGroup
	defer loops.Wait()
	m.mirrorsOnDisk()
	for left := m.standbys(ctx); ctx.Err() == nil; left = nil {
		m.arrange(ctx, &loops, left)
		m.arrangeMirrors(ctx, &loops)
		wait.Until(ctx, time.Time{}, changed, m.ended)
	}
}

// arrange starts and wakes the loops. Each ends by itself. standbys get a loop even if State does not name them.
func (m *Manager) arrange(ctx context.Context, loops *sync.WaitGroup, standbys []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	start := func(run func(context.Context), forget func()) {
		loops.Go(func() {
			run(ctx)
			m.locked(forget)
			signal(m.ended)
		})
	}
	s := m.cfg.Cluster.State()
	for component, all := range s.Replication.All() {
		if m.module(component) == nil {
			continue
		}
		if _, named := all.Replica(m.cfg.Node); named {
			standbys = append(standbys, component)
		}
		if all.Primary == m.cfg.Node && m.primaries[component] == nil {
			m.primaries[component] = &primary{loop: m.newLoop(component)}
			start(m.primaries[component].run, func() { delete(m.primaries, component) })
		}
	}
	for _, component := range standbys {
		if m.replicas[component] == nil {
			m.replicas[component] = &replica{loop: m.newLoop(component), cancel: func() {}}
			start(m.replicas[component].run, func() { delete(m.replicas, component) })
		}
	}
	for _, p := range m.primaries {
		p.notice(s)
	}
	for _, r := range m.replicas {
		if r.notice(s); r.task != r.taskIn(s) {
			r.cancel()
		}
	}
}

func (m *Manager) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// Exclude keeps the replica's loop away from a component's data until release is called. A pass under way ends as soon as State
// gives the data another purpose. The standby keeps running.
func (m *Manager) Exclude(component string) (release func()) { return m.data.Lock(component) }

// StopStandby shuts down the standby of a component, if there is one. The caller holds Exclude.
func (m *Manager) StopStandby(ctx context.Context, component string) error {
	return m.module(component).StopStandby(ctx, m.bare(component))
}

// StopAll shuts down all standbys and mirrors, after Run. A standby that fails to do so ends with the keeper.
func (m *Manager) StopAll(ctx context.Context) {
	var stops sync.WaitGroup
	for _, component := range m.standbys(ctx) {
		stops.Go(func() { _ = m.StopStandby(ctx, component) })
	}
	for _, x := range m.mirrorsOnDisk() {
		stops.Go(func() {
			if err := x.shutDown(ctx); err != nil {
				m.cfg.Log.Warn("cannot shut down a mirrored disk", "system", x.system, "err", err)
			}
		})
	}
	stops.Wait()
}

// bare returns an instance that only names a component's data.
func (m *Manager) bare(component string) activate.Instance {
	system, service, container := state.SplitCustodyKey(component)
	server, _ := reconcile.ReplicatedServer(m.cfg.Cluster.State(), component)
	return activate.Instance{System: system, Service: service, Container: container, StateDir: m.cfg.StateDir(component), Spec: activate.Spec{Grace: server.Spec.Grace}}
}

func (m *Manager) emit(kind, component, format string, args ...any) {
	system, service, _ := state.SplitCustodyKey(component)
	m.cfg.Emit(api.Event{Kind: kind, System: system, Service: service, Message: fmt.Sprintf(format, args...)})
}

// propose returns nil once the local State shows that a command was accepted.
func (m *Manager) propose(ctx context.Context, c state.Command) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	res, err := m.cfg.Cluster.Propose(ctx, c)
	if err == nil {
		_, err = m.cfg.Cluster.Wait(ctx, res[0].Index)
	}
	if err != nil {
		return err
	}
	return res[0].Err()
}

// markAsync takes a replica out of the record. It fails if the replica has changed in the log since.
func (m *Manager) markAsync(ctx context.Context, component string, r state.Replica) error {
	return m.propose(ctx, state.MarkReplica{Component: component, Node: m.cfg.Node, Replica: r.Node, Base: r.Revision, Status: state.Async})
}

// Lag says how far a replica is behind its primary.
type Lag struct {
	Component string
	Node      string // its id
	Streaming bool
	Bytes     int64         // of WAL that it has not replayed; 0 if that is unknown
	Time      time.Duration // from a commit to its replay; without a stream, for how long there was none
}

// Lags returns those of the replicas of the primaries that run here, as last observed.
func (m *Manager) Lags() (all []Lag) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, component := range slices.Sorted(maps.Keys(m.primaries)) {
		all = append(all, m.primaries[component].lags...)
	}
	return all
}

// Clone is the progress of a clone or a rewind, in bytes.
type Clone struct {
	Component   string
	Done, Total int64
}

// Clones returns those under way on this node.
func (m *Manager) Clones() (all []Clone) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, component := range slices.Sorted(maps.Keys(m.replicas)) {
		if c := m.replicas[component].clone; c.Total > 0 {
			all = append(all, c)
		}
	}
	return all
}
