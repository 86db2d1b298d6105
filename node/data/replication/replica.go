package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// streamingPollInterval is short enough that a dead standby is restarted before the primary marks it as out of sync.
	streamingPollInterval = 2 * time.Second
	// maxStandbyFailuresUnreported is the number of consecutive standby crashes, or failed clones or rewinds, after which a problem is reported.
	maxStandbyFailuresUnreported = 3
	// maxCloneOrRewindBackoff is the longest pause after a failed clone or rewind. The pause exists because each attempt puts load on the primary.
	maxCloneOrRewindBackoff = 30 * time.Second
)

// replicaLoop is the control loop that keeps a database standby running on this node. Each iteration works from one version of State.
type replicaLoop struct {
	controlLoop
	// The first group of fields is guarded by mu.
	task            replicaAssignment  // what the cluster State required of this replica in the current loop iteration
	cancel          context.CancelFunc // cancels the current iteration
	clone           Clone
	unansweredSince time.Time // since when requests to the primary have failed; zero if the last succeeded
	slotless        bool      // the standby is known to have no replication slots

	port              int // the port on which the standby last answered
	problem           string
	promotionDueSince time.Time        // since when a promotion has been due
	candidates        reconcile.Copies // how much data each promotion candidate had when the promotion became due
	history           repairHistory
}

// repairHistory records the failures and repairs since the standby last streamed from its current primary.
type repairHistory struct {
	since             time.Time
	crashes, failures int // numbers of standby crashes, and of failed clones and rewinds
	copyAfter         time.Time
	saved             bool // the old data was saved as a stray snapshot
	rewound, cloned   bool
	checkpointed      bool // the primary has written the checkpoint that a rewind needs
	misreads          int  // consecutive iterations that could not read the data
	progress          engine.Progress
	errorStreak       transientErrorStreak
}

// replicaAssignment is what State requires of a replica's node. When it changes, the replica loop's current iteration is cancelled.
type replicaAssignment struct {
	primary, timeline string
	named, runs       bool
}

func (r *replicaLoop) assignmentIn(s *state.State) replicaAssignment {
	all := s.Replication.At(r.component)
	_, named := all.Replica(r.cfg.Node)
	_, runs := reconcile.ReplicatedServer(s, r.component)
	return replicaAssignment{all.Primary, all.Timeline, named, runs && reconcile.MayFollow(s, r.component, r.cfg.Node)}
}

// transientError wraps an error that is not this node's fault, and is reported only if it persists.
type transientError struct{ error }

func (r *replicaLoop) run(ctx context.Context) {
	for ctx.Err() == nil && r.cfg.Booting() {
		wait.For(ctx, busyPollInterval)
	}
	_ = r.localServerCopy(r.component).Reread() // the previous agent may have died after writing a configuration but before signalling the server
	for ctx.Err() == nil && !r.reconcileOnce(ctx) {
		pause := streamingPollInterval
		if since := cmp.Or(r.promotionDueSince, r.history.since); !since.IsZero() {
			pause = min(max(time.Since(since)/5, busyPollInterval), streamingPollInterval)
		}
		wait.For(ctx, pause, r.wake)
	}
}

// reconcileOnce runs one iteration, and reports whether the loop should end. It reads State only after locking the data, so it never acts on a State
// from before this node started as the primary.
func (r *replicaLoop) reconcileOnce(ctx context.Context) (over bool) {
	defer r.Exclude(r.component)()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.mu.Lock()
	s := r.cfg.Cluster.State()
	if now := r.assignmentIn(s); now != r.task {
		r.task, r.history, r.problem, r.unansweredSince = now, repairHistory{}, "", time.Time{}
	}
	r.cancel = cancel
	r.mu.Unlock()
	if !r.task.named {
		return r.stopIfUnassigned(ctx, s)
	}
	err := r.maintainStandby(ctx, s)
	switch {
	case ctx.Err() != nil:
		return false
	case errors.As(err, &transientError{}):
		r.cfg.Log.Debug("keeping this node's replica running failed", "server", r.component, "err", err)
		r.recordTransientError(&r.history.errorStreak, s, err)
	case err != nil:
		r.problem = r.stableProblemText(r.problem, err)
	}
	r.reportPortAndProblem(ctx)
	return false
}

// stableProblemText keeps the previous text if err has the same topic, because each change of text, even of a number, costs a Raft log entry.
func (l *controlLoop) stableProblemText(was string, err error) string {
	text := fmt.Sprintf("%.500s", strings.ToValidUTF8(err.Error(), "?"))
	if topic, _, _ := strings.Cut(text, ":"); strings.HasPrefix(was, topic) {
		return was
	}
	l.cfg.Log.Warn("keeping this node's replica running failed", "server", l.component, "err", err)
	return text
}

func (r *replicaLoop) reportPortAndProblem(ctx context.Context) {
	r.reportReplicaStatus(ctx, r.port, cmp.Or(r.problem, r.history.errorStreak.problem))
}

func (l *controlLoop) reportReplicaStatus(ctx context.Context, port int, problem string) {
	me, named := l.cfg.Cluster.State().Replication.At(l.component).Replica(l.cfg.Node)
	if named && (me.Port != port || me.Problem != problem) && !l.cfg.Offline() {
		_ = l.propose(ctx, state.ReportReplica{Component: l.component, Node: l.cfg.Node, Port: port, Problem: problem}) // a failed report is retried in the next loop iteration
	}
}

// stopIfUnassigned stops a standby that State no longer lists as a replica. A promoted standby is left running for the primary's start.
func (r *replicaLoop) stopIfUnassigned(ctx context.Context, s *state.State) (over bool) {
	all := s.Replication.At(r.component)
	if _, runs := reconcile.ReplicatedServer(s, r.component); runs && all.Promoting && all.Primary == r.cfg.Node {
		return false
	}
	return !r.cfg.Offline() && r.stopStandby(ctx) == nil // while this node is offline, its cluster State may be too old to list the standby
}

func (r *replicaLoop) stopStandby(ctx context.Context) error {
	r.port = 0
	return r.StopStandby(ctx, r.component)
}

// maintainStandby takes the next step for an assigned replica: starting, repairing, promoting or stopping its standby.
func (r *replicaLoop) maintainStandby(ctx context.Context, s *state.State) error {
	promote, delay, due := r.checkPromotion(ctx, s)
	if !r.task.runs && !due {
		return r.stopStandby(ctx)
	}
	standby, err := r.localDatabaseServer(ctx, s, r.component)
	if errors.As(err, &Refusal{}) {
		return cmp.Or(r.stopStandby(ctx), err)
	} else if err != nil {
		return err // do not stop a running standby: commits may be waiting for it
	}
	role, err := standby.Role()
	if err != nil {
		return err
	}
	r.history.since = cmp.Or(r.history.since, time.Now())
	d := engine.Symptoms{Role: role, Rewound: r.history.rewound, Suspect: slices.Contains(s.Replication.At(r.component).Suspects, r.cfg.Node)}
	me, _ := s.Replication.At(r.component).Replica(r.cfg.Node)
	switch {
	case role != engine.Replica && me.Status != state.Async, role == engine.NoData && me.Whole:
		return r.stopAndMarkOutOfSync(ctx, s)
	case due && time.Since(r.promotionDueSince) >= delay:
		return r.promoteThisReplica(ctx, s, standby, role, promote)
	case !r.task.runs, s.Replication.At(r.component).Promoting: // the new primary is not running yet
		return nil
	case role == engine.Replica && standby.CanFollow():
		if d.Replay, err = r.runStandby(ctx, s, standby); d.Replay.Streaming && r.confirmStreaming(ctx, s, standby) {
			return nil
		}
	}
	d.Dying = err != nil && r.history.crashes >= maxStandbyFailuresUnreported
	mendErr := r.repairReplica(ctx, s, standby, d)
	if d.Dying && (mendErr == nil || errors.As(mendErr, &transientError{})) {
		return err
	}
	return mendErr
}

func (r *replicaLoop) primaryAddress(s *state.State) engine.Upstream {
	up := engine.Upstream{Node: r.cfg.Node}
	if server, _ := reconcile.ReplicatedServer(s, r.component); server.Node == r.task.primary {
		for _, port := range server.Spec.Ports {
			up.Host, up.Port = s.AnnouncedHost(server.InstanceSpec), port
		}
		if _, err := netip.ParseAddr(up.Host); err != nil && (server.IsInternal() || s.IsCopy(server.System)) && s.Nodes.At(r.cfg.Node).Redirects() { // an internal server cannot resolve the node's name
			up.Host = state.VirtualAddress(state.FullName(server.System, s.NodeName(server.Node)+"."+server.Service)).String()
		}
	}
	return up
}

// runStandby makes sure that the standby is running, and returns its replay status if it answers.
func (r *replicaLoop) runStandby(ctx context.Context, s *state.State, standby engine.Server) (engine.Replay, error) {
	r.cfg.AwaitRoutes(ctx, s)
	port, err := standby.Follow(ctx, r.primaryAddress(s))
	if exited := new(activate.ExitedError); errors.As(err, &exited) {
		err = fmt.Errorf("%v: %s", exited.Exit, strings.Join(exited.Output[max(0, len(exited.Output)-5):], "; "))
	}
	if err != nil {
		r.port = 0
		r.history.crashes++
		return engine.Replay{}, fmt.Errorf("the standby is not running: %w", err)
	}
	replay, err := standby.Replay(ctx)
	if r.port = port; err != nil {
		r.port = 0
	}
	me, _ := s.Replication.At(r.component).Replica(r.cfg.Node)
	cannotConnect := replay.HeldUp && !replay.Streaming && me.Status == state.Async // a standby connects only after it has replayed all local WAL
	if replay.Paused || cannotConnect {                                             // a restart adopts the primary's limits, and ends the queries that block replay
		return engine.Replay{}, r.stopStandby(ctx)
	}
	return replay, nil
}

// confirmStreaming records that the standby is connected. It returns false while the primary still marks the replica as Async.
func (r *replicaLoop) confirmStreaming(ctx context.Context, s *state.State, standby engine.Server) bool {
	r.history.errorStreak = transientErrorStreak{}
	var slotless bool
	if r.withLock(func() { slotless, r.unansweredSince = r.slotless, time.Time{} }); !slotless && r.promotionDueSince.IsZero() {
		slotless = withReplicationSession(ctx, standby, engine.Replica, func(ctx context.Context, c engine.Senders) error { return c.Unreserve(ctx) }) == nil
		r.withLock(func() { r.slotless = slotless })
	}
	if me, _ := s.Replication.At(r.component).Replica(r.cfg.Node); me.Status == state.Async {
		return false
	}
	r.history, r.problem = repairHistory{}, ""
	return true
}

// stopAndMarkOutOfSync stops the standby and marks it as out of sync. The Raft log accepts that only if s is up to date about this replica.
func (r *replicaLoop) stopAndMarkOutOfSync(ctx context.Context, s *state.State) error {
	if err := r.stopStandby(ctx); err != nil {
		return err
	}
	me, _ := s.Replication.At(r.component).Replica(r.cfg.Node)
	if err := r.markReplicaOutOfSync(ctx, r.component, me); err != nil {
		return transientError{err}
	}
	return nil
}

// withReplicationSession opens a temporary database session for managing replication, and calls work with a short timeout.
func withReplicationSession(ctx context.Context, l engine.Member, role engine.Role, work func(context.Context, engine.Senders) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := l.Senders(ctx, role)
	if err != nil {
		return err
	}
	defer c.Close()
	return work(ctx, c)
}

// replicaStallReportDelay is how long transient errors may keep a replica from streaming before they are reported as the replica's problem.
const replicaStallReportDelay = 30 * time.Second

// transientErrorStreak is a series of transient errors during which the replica has made no progress.
type transientErrorStreak struct {
	since   time.Time
	problem string // empty until the errors have lasted for replicaStallReportDelay
}

// recordTransientError adds an error to the streak, and turns it into a reported problem once the streak has lasted long enough.
func (l *controlLoop) recordTransientError(h *transientErrorStreak, s *state.State, err error) {
	if l.cfg.Offline() || !reconcile.ShouldCatchUp(s, l.component, l.cfg.Node) {
		*h = transientErrorStreak{}
		return
	}
	h.since = cmp.Or(h.since, time.Now())
	if time.Since(h.since) > replicaStallReportDelay {
		h.problem = l.stableProblemText(h.problem, err)
	}
}
