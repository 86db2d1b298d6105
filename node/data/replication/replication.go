// Package replication runs a node's part in replicating database servers and mirrored disks. For a primary, it maintains the replication slots and
// the commit rule, which names the replicas that a commit must wait for. For a replica, it keeps a standby in sync.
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
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	busyPollInterval = 100 * time.Millisecond // the poll interval while a change of a replica's status is expected soon
	idlePollInterval = time.Second
	requestTimeout   = 5 * time.Second // timeout for a Raft proposal, a database query, or a request to another node
)

// Cluster gives access to this node's copy of State, and proposes changes to it.
type Cluster interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	Wait(ctx context.Context, index uint64) (*state.State, error)
	Propose(context.Context, ...state.Command) ([]state.Result, error)
}

// Config holds the dependencies of a Manager.
type Config struct {
	Node    string
	Cluster Cluster
	Modules map[string]activate.Replicator // replication modules by service type, which is also the last part of a server's data key (custody key)
	Peers   *rpc.Client
	Log     *slog.Logger

	Emit      func(api.Event)
	SoleVoter func() bool
	// Booting reports whether the agent is still waiting for a State newer than the one on its disk. Offline reports that it gave up waiting.
	Booting, Offline func() bool
	StateDir         func(component string) string
	// Instance describes a server as if it were on this node. It returns a Refusal if the node may not run it.
	Instance func(context.Context, *state.State, state.Instance) (activate.Instance, error)
	// AwaitRoutes waits until this node routes service connections according to the given State.
	AwaitRoutes func(context.Context, *state.State)
	// Starts reports whether the agent is currently starting an instance. A start has its own deadline.
	Starts func(instance string) bool
	// Sick reports whether this node's disk is full or failing. Proposals can then reach the leader only through ProposeAround.
	Sick          func() bool
	ProposeAround func(context.Context, ...state.Command) ([]state.Result, error)
	// KeepStray saves a stopped, non-authoritative copy of a service's data as a stray snapshot, which is never restored automatically.
	KeepStray func(context.Context, state.InstanceSpec, Worth) error
	// Entrust fetches the key of a service's snapshots. State records who has that key, and so knows every node that has had the data.
	Entrust func(_ context.Context, component string) error
	// BeforeSwitchover is called on the primary's node before a switchover, while the primary still serves clients.
	BeforeSwitchover func(context.Context, state.Instance)

	Mirror MirrorConfig
}

// Worth classifies what would be lost with a copy of the data that is about to be replaced.
type Worth int

// The kinds of commits that a copy of the data may contain when it is about to be replaced.
const (
	Unacknowledged Worth = iota // only commits that were never acknowledged to a client
	OtherHistory                // commits from before a restore or a failover to a snapshot
	LostCommits                 // acknowledged commits that the primary lacks
)

// Refusal is the error for a server that needs privileges which this node does not grant.
type Refusal struct{ Reason error }

func (r Refusal) Error() string { return r.Reason.Error() }

// Manager runs one loop for each primary on this node, and one for each replica.
type Manager struct {
	cfg     Config
	ask     func(ctx context.Context, node string, timeout time.Duration, q Question) (Answer, error)
	syncDir func(dir string) error
	data    locks.ByName  // locks each server's data; held during an iteration of its replica loop, and by Exclude
	ended   chan struct{} // capacity 1: signals that a loop has ended

	comparing sync.Mutex // held while a part of any mirror is compared, and for the pause after it

	mu        sync.Mutex // guards the maps below, and the loops' fields that are marked as guarded by mu
	primaries map[string]*primaryLoop
	replicas  map[string]*replicaLoop
	mirrors   map[string]*mirror
}

// New returns a Manager. Its loops start only with Run.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, syncDir: durable.SyncDir, ended: make(chan struct{}, 1), primaries: map[string]*primaryLoop{}, replicas: map[string]*replicaLoop{}}
	m.ask = m.askPeer
	m.mirrors = map[string]*mirror{}
	return m
}

// moduleFor returns the module that replicates a server, or nil if the server's type is from a later release. Such a server gets no loop.
func (m *Manager) moduleFor(component string) activate.Replicator {
	_, _, typ := state.SplitCustodyKey(component)
	return m.cfg.Modules[typ]
}

func (m *Manager) localServerCopy(component string) engine.Member {
	return m.moduleFor(component).Member(m.cfg.StateDir(component))
}

func (m *Manager) runningStandbys(ctx context.Context) (all []string) {
	for _, module := range m.cfg.Modules {
		components, _ := module.Standbys(ctx) // an unresponsive keeper (process supervisor) is replaced, which ends its standbys
		all = append(all, components...)
	}
	return all
}

type controlLoop struct {
	*Manager
	component string
	wake      chan struct{} // wakes the loop; capacity 1
	seen      string        // the relevant parts of the last State, to detect changes; guarded by mu
}

func (m *Manager) newControlLoop(component string) controlLoop {
	return controlLoop{Manager: m, component: component, wake: make(chan struct{}, 1)}
}

// wakeIfAffected wakes the loop only if s changes something about its server, so that unrelated deployments cause no database queries.
func (l *controlLoop) wakeIfAffected(s *state.State) {
	server, runs := reconcile.ReplicatedServer(s, l.component)
	_, _, due := reconcile.Promotion(s, l.component, l.cfg.Node)
	blocked := state.CommitRuleOf(s, l.component, l.cfg.Node).Blocked
	if now := fmt.Sprint(s.Replication.At(l.component), server.Key, server.Phase, runs, due, blocked); now != l.seen {
		l.seen = now
		wait.Wake(l.wake)
	}
}

// Run runs the replication loops until ctx ends. The standbys keep running afterwards.
func (m *Manager) Run(ctx context.Context) {
	changed, stop := m.cfg.Cluster.Watch()
	defer stop()
	var loops sync.WaitGroup
	defer loops.Wait()
	m.mirrorsOnDisk()
	for left := m.runningStandbys(ctx); ctx.Err() == nil; left = nil {
		m.startAndWakeLoops(ctx, &loops, left)
		m.startMirrorLoops(ctx, &loops)
		wait.Until(ctx, time.Time{}, changed, m.ended)
	}
}

// startAndWakeLoops starts and wakes the loops, which end by themselves. The given standbys get a loop even if State does not list them.
func (m *Manager) startAndWakeLoops(ctx context.Context, loops *sync.WaitGroup, standbys []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	start := func(run func(context.Context), forget func()) {
		loops.Go(func() {
			run(ctx)
			m.withLock(forget)
			wait.Wake(m.ended)
		})
	}
	s := m.cfg.Cluster.State()
	for component, all := range s.Replication.All() {
		if m.moduleFor(component) == nil {
			continue
		}
		if _, named := all.Replica(m.cfg.Node); named {
			standbys = append(standbys, component)
		}
		if all.Primary == m.cfg.Node && m.primaries[component] == nil {
			m.primaries[component] = &primaryLoop{controlLoop: m.newControlLoop(component)}
			start(m.primaries[component].run, func() { delete(m.primaries, component) })
		}
	}
	for _, component := range standbys {
		if m.replicas[component] == nil {
			m.replicas[component] = &replicaLoop{controlLoop: m.newControlLoop(component), cancel: func() {}}
			start(m.replicas[component].run, func() { delete(m.replicas, component) })
		}
	}
	for _, p := range m.primaries {
		p.wakeIfAffected(s)
	}
	for _, r := range m.replicas {
		if r.wakeIfAffected(s); r.task != r.assignmentIn(s) {
			r.cancel()
		}
	}
}

func (m *Manager) withLock(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// Exclude locks a server's data against the replica loop until release is called. An iteration that holds the lock is cancelled as soon as State
// gives this node a different role. The standby keeps running.
func (m *Manager) Exclude(component string) (release func()) { return m.data.Lock(component) }

// StopStandby shuts down this node's standby of a server, if there is one. The caller holds Exclude.
func (m *Manager) StopStandby(ctx context.Context, component string) error {
	return m.moduleFor(component).StopStandby(ctx, m.minimalInstance(component))
}

// StopAll shuts down all standbys and mirrors after Run has returned. A standby that fails to stop ends with the keeper (process supervisor).
func (m *Manager) StopAll(ctx context.Context) {
	var stops sync.WaitGroup
	for _, component := range m.runningStandbys(ctx) {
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

// minimalInstance returns an Instance with just enough fields to find a server's data and stop it.
func (m *Manager) minimalInstance(component string) activate.Instance {
	system, service, container := state.SplitCustodyKey(component)
	server, _ := reconcile.ReplicatedServer(m.cfg.Cluster.State(), component)
	return activate.Instance{System: system, Service: service, Container: container, StateDir: m.cfg.StateDir(component), Spec: activate.Spec{Grace: server.Spec.Grace}}
}

func (m *Manager) emitEvent(kind, component, format string, args ...any) {
	system, service, _ := state.SplitCustodyKey(component)
	m.cfg.Emit(api.Event{Kind: kind, System: system, Service: service, Message: fmt.Sprintf(format, args...)})
}

// propose submits a command to the Raft log, and returns nil once the local State shows that it was accepted.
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

// markReplicaOutOfSync marks a replica as out of sync in the Raft log. It fails if the replica's entry has changed since r was read.
func (m *Manager) markReplicaOutOfSync(ctx context.Context, component string, r state.Replica) error {
	return m.propose(ctx, state.MarkReplica{Component: component, Node: m.cfg.Node, Replica: r.Node, Base: r.Revision, Status: state.Async})
}

// Lag says how far a replica is behind its primary.
type Lag struct {
	Component string
	Node      string // id of the replica's node
	Streaming bool
	Bytes     int64         // bytes of WAL that the replica has not replayed; 0 if unknown
	Time      time.Duration // delay between a commit and its replay; if not streaming, the time since the stream ended
}

// Lags returns the last observed lag of each replica whose primary runs on this node.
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

// Clones returns the progress of the clones and rewinds that are running on this node.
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
