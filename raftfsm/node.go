package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/diskwatch"
	"github.com/isonomia-mesh/isonomia/raftfsm/logbridge"
)

// Errors that callers branch on.
var (
	ErrNotLeader = errors.New("this node is not the leader")
	ErrNoQuorum  = errors.New("no quorum: a majority of the raft servers cannot be reached")
	ErrClosed    = errors.New("the node is shutting down or has stopped")
	// ErrUncertain means that leadership ended before the outcome of a proposal was known: it may yet be applied.
	ErrUncertain = errors.New("leadership was lost before the outcome was known, so the change may or may not have been applied")
)

// NotLeaderError is an ErrNotLeader that names the leader.
type NotLeaderError struct{ Leader string } // "" = not known

func (e *NotLeaderError) Error() string {
	if e.Leader == "" {
		return ErrNotLeader.Error() + " and knows none"
	}
	return fmt.Sprintf("%v: %s is", ErrNotLeader, e.Leader)
}

// Is makes errors.Is(err, ErrNotLeader) true.
func (e *NotLeaderError) Is(target error) bool { return target == ErrNotLeader }

// Timing holds raft's shortest timeouts, the same on every server: see Pace.
// raft randomises the ones marked 1-2x up to twice their value.
type Timing struct {
	Heartbeat time.Duration // 1-2x: a server that hears no leader for this long asks for votes
	Election  time.Duration // 1-2x: a candidate that is not elected in this time starts again; >= Heartbeat
	Lease     time.Duration // a leader that hears no majority for this long steps down; <= Heartbeat, best equal
	Commit    time.Duration // 1-2x: an idle leader repeats its commit index after this long
	RPC       time.Duration // a request between servers fails if it makes no progress for this long
}

// LAN is the default: failover in about half a second.
func LAN() Timing {
	return Timing{250 * time.Millisecond, 250 * time.Millisecond, 250 * time.Millisecond, 250 * time.Millisecond, 5 * time.Second}
}

// Checkpoints configures when State is written to disk and the log is truncated.
type Checkpoints struct {
	Entries  uint64        // write a checkpoint after this many new entries; default 8192
	Interval time.Duration // how often Entries is checked, randomised up to twice; default 1 min
	Trailing uint64        // entries that stay in the log, for followers that lag; default 4096
}

// Config of a Node. Fields are required unless they say "optional" or have a default.
type Config struct {
	ID  string // of the node, and its raft address
	Dir string // made if missing, 0700

	// Listener accepts connections from other raft servers. Node.Close closes it.
	Listener net.Listener
	// Dial connects to the Listener of another server.
	Dial func(ctx context.Context, id string) (net.Conn, error)
	// Forward sends a proposal to HandleForward on the leader and returns the reply.
	Forward func(ctx context.Context, leaderID string, request []byte) (reply []byte, err error)
	// Vet returns an error if the leader must reject a command that a node has forwarded. Optional.
	Vet func(s *state.State, from string, c state.Command) error
	// LeaderIndex calls HandleReadIndex on the leader.
	LeaderIndex func(ctx context.Context, leaderID string) (uint64, error)

	// Feed accepts connections from nodes that want to follow this one. Node.Close closes it.
	Feed net.Listener
	// DialFeed connects to the Feed of another node.
	DialFeed func(ctx context.Context, id string) (net.Conn, error)
	// Members returns nodes to ask for the list of raft servers when this node knows none. Optional.
	Members func() []string
	// RoundTrip returns at once how long a round trip to a node takes; 0 if that is not known. Optional: without it,
	// the timeouts neither follow the network nor back off.
	RoundTrip func(id string) time.Duration

	Log         *slog.Logger // default: none
	Timing      Timing       // zero: LAN
	Checkpoints Checkpoints
	Apply       ApplyFunc // default Apply

	disk func(write func() error) error // for tests: wraps each of raft's writes to disk
}

func (c *Config) complete() error {
	switch {
	case c.ID == "" || c.Dir == "":
		return errors.New("open raft: no id or directory")
	case c.Listener == nil || c.Dial == nil || c.Forward == nil || c.LeaderIndex == nil || c.Feed == nil || c.DialFeed == nil:
		return errors.New("open raft: Listener, Dial, Forward, LeaderIndex, Feed and DialFeed are required")
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Timing == (Timing{}) {
		c.Timing = LAN()
	}
	if c.Timing.RPC == 0 {
		c.Timing.RPC = LAN().RPC
	}
	d := &c.Checkpoints
	d.Entries, d.Interval, d.Trailing = cmp.Or(d.Entries, 8192), cmp.Or(d.Interval, time.Minute), cmp.Or(d.Trailing, 4096)
	if c.Apply == nil {
		c.Apply = state.Apply
	}
	return nil
}

// Node keeps this machine's State up to date, from its own raft server or from the feed of another one. Every node has
// a raft server, which is idle while it is not in the raft configuration.
type Node struct {
	cfg       Config
	log       *slog.Logger
	machine   *machine
	disk      *diskwatch.Disk
	transfers *transferWatch
	stores    *stores
	epoch     *epoch
	votes     *voteGuard
	streams   *streams
	trans     *transport
	raft      *raft.Raft
	running   atomic.Pointer[raft.Raft] // the same as raft, for parts that may run before it has started
	roles     *roles
	pacer     *timeoutTuner
	pauses    *pauseDetector
	handover  *handover
	feeds     *feeds
	follow    *following
	compare   *comparison

	fit        atomic.Int32 // a Fitness
	inFlight   inFlight
	begun      atomic.Uint64 // the last term in which this leader committed a Barrier
	calls      calls
	timeouts   struct{ forward, read, verify wait.Timeout }
	readRounds wait.Coalesced[leaderAnswer] // shares one request to the leader among this node's readers
	askRounds  wait.Coalesced[*state.State] // on the leader: shares one proof of leadership among all readers

	closing chan struct{} // closed when Close begins: no new work is accepted
	dead    chan struct{} // closed when raft is shut down: all waits end
	once    sync.Once
	// stopRaft shuts raft down once and always returns the first future, because only that one waits for the shutdown.
	stopRaft func() raft.Future
	loops    sync.WaitGroup
}

// Open starts the server from the files in cfg.Dir. With an empty directory it waits to be added to a cluster or
// bootstrapped, or follows another node's State. It closes cfg.Listener and cfg.Feed when it fails. Errors: ErrInUse,
// ErrDamaged, *MustUpgradeError (a checkpoint of a newer version).
func Open(cfg Config) (*Node, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	n, err := open(cfg, logbridge.New(cfg.Log))
	if err != nil {
		return nil, errors.Join(err, cfg.Listener.Close(), cfg.Feed.Close())
	}
	n.loops.Go(func() { n.roles.run(n.dead) })
	n.loops.Go(n.watchLeadership)
	n.loops.Go(n.pacer.run)
	n.loops.Go(n.feeds.serve)
	n.loops.Go(n.follow.run)
	n.loops.Go(n.compare.run)
	return n, nil
}

func open(cfg Config, hlog hclog.Logger) (*Node, error) {
	conf := newRaftConfig(cfg, hlog)
	if err := raft.ValidateConfig(conf); err != nil {
		return nil, fmt.Errorf("open raft: %w", err)
	}
	n := &Node{cfg: cfg, log: cfg.Log, machine: newMachine(cfg.Apply, cfg.Checkpoints.Entries, cfg.Log), disk: diskwatch.New(cfg.Timing.Election, cfg.disk, cfg.Log),
		transfers: newTransferWatch(cfg.Timing, cfg.Log), pauses: newPauseDetector(cfg.Timing.Heartbeat * 4 / 5),
		closing: make(chan struct{}), dead: make(chan struct{})}
	n.calls.init()
	n.pacer = &timeoutTuner{n: n}
	n.feeds, n.follow, n.compare, n.handover = newFeeds(n), newFollowing(n), newComparison(n), &handover{n: n}
	var err error
	if err = resetLog(cfg.Dir); err != nil {
		return nil, err
	}
	if n.stores, err = openStores(cfg.Dir, n.disk, hlog); err != nil {
		return nil, err
	}
	n.stores.stable.Log, n.stores.stable.Stop = cfg.Log, n.dead
	if n.epoch, err = openEpoch(n.stores, &n.running); err == nil {
		n.votes, err = openVoteGuard(n.stores, &n.running)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open raft in %s: %w", cfg.Dir, err), n.stores.close())
	}
	n.streams = newStreams(cfg.ID, cfg.Listener, cfg.Dial, n.epoch, n.Slack)
	n.trans = newTransport(n, hlog)
	n.machine.applied = n.trans.commits.applied
	err = n.loadFollowed()
	if was := earlier(cfg.Dir); was != nil && err == nil {
		n.machine.fail(was)
	}
	if err == nil {
		n.epoch.hear(n.State().Cluster.Epoch)
		n.raft, err = n.startRaft(conf)
	}
	if err != nil {
		_ = n.trans.Close()
		n.streams.closeAll()
		return nil, errors.Join(fmt.Errorf("open raft in %s: %w", cfg.Dir, err), n.stores.close())
	}
	n.running.Store(n.raft)
	n.pacer.start(n.raft, *conf)
	n.stores.stable.On.Store(true)
	n.stopRaft = sync.OnceValue(n.raft.Shutdown)
	n.roles = newRoles(cfg.ID, n.raft)
	n.trans.pursue(n.pursues)
	return n, nil
}

func newRaftConfig(cfg Config, hlog hclog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(cfg.ID)
	c.HeartbeatTimeout, c.ElectionTimeout = cfg.Timing.Heartbeat, cfg.Timing.Election
	c.LeaderLeaseTimeout, c.CommitTimeout = cfg.Timing.Lease, cfg.Timing.Commit
	c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = cfg.Checkpoints.Entries, cfg.Checkpoints.Interval, cfg.Checkpoints.Trailing
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false // a removed server continues as a follower
	c.NoLegacyTelemetry = true
	c.Logger = hlog
	return c
}

// startRaft starts raft. raft panics if its files are inconsistent; startRaft returns ErrDamaged instead.
func (n *Node) startRaft(c *raft.Config) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: the raft log and the checkpoints are inconsistent: %v", ErrDamaged, p)
		}
	}()
	before := n.machine.err() // an earlier failure does not prevent the start
	r, err = raft.NewRaft(c, n.machine, n.stores.logs, &crashSafeVoteStore{StableStore: n.stores.stable}, n.stores.checkpoints, n.trans)
	if must := n.machine.err(); must != nil && before == nil {
		return r, must
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return r, err
}

// Err returns why the node applies no entries any more, or nil. It is a *MustUpgradeError after an entry that the node
// does not understand. It is a *DivergedError once its State differs from that of the raft servers.
func (n *Node) Err() error { return n.machine.err() }

// Failed is closed when Err becomes set.
func (n *Node) Failed() <-chan struct{} { return n.machine.stop }

// Eligible reports whether this server may lead. It must still apply the log and must not have been removed. Its disk
// must be healthy, its raft must not be stuck, and its Fitness must not be Unable.
func (n *Node) Eligible() bool {
	return n.intact() && n.disk.Healthy() && n.fitness() != Unable
}

func (n *Node) intact() bool {
	return n.machine.err() == nil && !n.follow.wasRemoved() && !n.transfers.isStuck()
}

// mayCampaign reports whether this server may ask for votes. A leader whose disk was slow is better than none: shared
// storage stalls on all voters at once.
func (n *Node) mayCampaign() bool {
	return n.votes.isWhole() && (n.Eligible() || n.intact() && n.disk.Fault() == nil && n.pacer.isLeaderlessTooLong())
}

// Fitness is the caller's judgement of this machine's health.
type Fitness int32

// Values of Fitness.
const (
	Fit       Fitness = iota
	Reluctant         // leads only while no healthy server can
	Unable            // asks for votes only after no other server was elected
)

// SetFitness sets this node's Fitness. A leader that is not Fit hands over, or keeps leading if there is no successor.
func (n *Node) SetFitness(f Fitness) { n.fit.Store(int32(f)) }

func (n *Node) fitness() Fitness { return Fitness(n.fit.Load()) }

// DiskFault returns the error of a write to disk that failed within the last seconds, or nil.
func (n *Node) DiskFault() error { return n.disk.Fault() }

// silent reports whether this server must send no heartbeats, so that others elect a better leader.
func (n *Node) silent() bool { return n.disk.Stalled() && !n.isSoleVoter() || n.transfers.isStuck() }

// pursues reports whether this server leads in that term and id is one of its raft servers.
func (n *Node) pursues(id raft.ServerID, term uint64) bool {
	r, _ := n.roles.look()
	return r.Leading && r.Term == term && slices.ContainsFunc(n.configuration(), func(s raft.Server) bool { return s.ID == id })
}

// DiskStall returns how long the log write under way has taken, or 0.
func (n *Node) DiskStall() time.Duration { return n.disk.UnderWay() }

// State returns the newest State that this node has: a stale read. It is never nil; before Init it has no cluster id.
func (n *Node) State() *state.State { return n.machine.state.Load() }

// Changed returns a channel that is closed at the next change of State or of the raft servers. Call it before reading
// State.
func (n *Node) Changed() <-chan struct{} { return n.machine.changes.next() }

// Watch returns a channel that signals changes of State or of the raft servers, and a function that stops the watch.
// Several changes may be merged into one signal.
func (n *Node) Watch() (wake <-chan struct{}, stop func()) { return n.machine.changes.watch() }

// Wait blocks until State has reached the log index, and returns that State.
func (n *Node) Wait(ctx context.Context, index uint64) (*state.State, error) {
	for {
		changed := n.Changed()
		if s := n.State(); s.Index >= index {
			return s, nil
		}
		select {
		case <-changed:
		case <-n.machine.stop:
			return nil, n.Err()
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for log index %d: %w", index, ctx.Err())
		case <-n.dead:
			return nil, ErrClosed
		}
	}
}

// closeGrace bounds each step of Close that waits for others.
const closeGrace = time.Second

// Close shuts the node down in this order. It stops accepting work. It hands leadership over, which takes milliseconds
// instead of the half second of an election. Proposals in flight get their answer. raft stops together with its
// connections, on which its goroutines block. The files are closed last, because raft panics without them. If ctx ends
// before raft has stopped, as with a hung disk, the files stay open and locked.
func (n *Node) Close(ctx context.Context) error {
	err := ErrClosed
	n.once.Do(func() { err = n.close(ctx) })
	return err
}

func (n *Node) close(ctx context.Context) error {
	close(n.closing)
	if n.IsLeader() {
		tctx, cancel := context.WithTimeout(ctx, closeGrace+min(n.Slack(), 2*closeGrace))
		if err := n.TransferLeadership(tctx); err != nil && !errors.Is(err, errNobody) {
			n.log.Info("raft leadership was not handed over to another node", "reason", err)
		}
		cancel()
	}
	return n.shutDown(ctx)
}

func (n *Node) shutDown(ctx context.Context) error {
	n.inFlight.close(ctx, closeGrace)
	stopped := n.stopRaft()
	close(n.dead)
	n.streams.closeAll()
	done := make(chan error, 1)
	go func() { done <- stopped.Error() }()
	select {
	case <-ctx.Done():
		return fmt.Errorf("close raft: %w", ctx.Err())
	case err := <-done:
		n.loops.Wait()
		return errors.Join(err, n.stores.close())
	}
}

// Bootstrap creates a cluster of this server alone and initialises its State. After a crash, a second call resumes the
// work. If State already has a cluster, the error is a *state.ResultError with state.ErrInitialised.
func (n *Node) Bootstrap(ctx context.Context, init state.Init) error {
	if n.State().Cluster.ID != "" {
		return state.Result{Code: state.ErrInitialised, Message: "the cluster is initialised already"}.Err()
	}
	if err := n.epoch.adopt(max(init.Cluster.Epoch, 1)); err != nil {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	if err := n.votes.begin(); err != nil {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	servers := []raft.Server{{ID: raft.ServerID(n.cfg.ID), Address: raft.ServerAddress(n.cfg.ID)}}
	_, err := await(ctx, n, func() raft.Future { return n.raft.BootstrapCluster(raft.Configuration{Servers: servers}) })
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	results, err := n.Propose(ctx, init)
	if err != nil {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	return results[0].Err()
}
