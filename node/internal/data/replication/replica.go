package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// streamingPoll leaves the time to restart a dead standby before the primary gives it up.
	streamingPoll = 2 * time.Second
	// maxFailures is how often in a row a standby may die, or a copy fail, before that is a problem.
	maxFailures = 3
	// copyPause bounds the pause after failed copies, each of which loads the primary.
	copyPause = 30 * time.Second
)

// replica is the loop that keeps a standby. It works in passes, each by one State.
type replica struct {
	loop
	// Guarded by mu:
	task       task               // of the pass under way
	cancel     context.CancelFunc // ends that pass
	clone      Clone
	unanswered time.Time // since when the primary has made no offer; zero: it has
	slotless   bool      // the standby is known to have no slots

	port    int // on which the standby has answered
	problem string
	due     time.Time        // since when a promotion is
	rivals  reconcile.Copies // as they were then
	trouble trouble
}

// trouble is what has happened since the standby last streamed from this primary.
type trouble struct {
	since            time.Time
	deaths, failures int // of the standby; of copies
	copyAfter        time.Time
	saved            bool // as a stray
	rewound, cloned  bool
	checkpointed     bool // the primary, for a rewind
	misreads         int  // passes in a row that could not read the data
	progress         engine.Progress
	holdup           holdup
}

// task is what State asks of a replica's node. A pass ends when it changes.
type task struct {
	primary, timeline string
	named, runs       bool
}

func (r *replica) taskIn(s *state.State) task {
	all := s.Replication.At(r.component)
	_, named := all.Replica(r.cfg.Node)
	_, runs := reconcile.ReplicatedServer(s, r.component)
	return task{all.Primary, all.Timeline, named, runs && reconcile.MayFollow(s, r.component, r.cfg.Node)}
}

// transient is an error that is no fault of this node.
type transient struct{ error }

func (r *replica) run(ctx context.Context) {
	for ctx.Err() == nil && r.cfg.Booting() {
		wait.For(ctx, busyPoll)
	}
	_ = r.member(r.component).Reread() // an earlier agent may have died between a configuration and its signal
	for ctx.Err() == nil && !r.pass(ctx) {
		pause := streamingPoll
		if since := cmp.Or(r.due, r.trouble.since); !since.IsZero() {
			pause = min(max(time.Since(since)/5, busyPoll), streamingPoll)
		}
		wait.For(ctx, pause, r.wake)
	}
}

// pass reports whether the loop is over. It reads State only when it has the data, so none from before this node's start as a primary.
func (r *replica) pass(ctx context.Context) (over bool) {
	defer r.Exclude(r.component)()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.mu.Lock()
	s := r.cfg.Cluster.State()
	if now := r.taskIn(s); now != r.task {
		r.task, r.trouble, r.problem, r.unanswered = now, trouble{}, "", time.Time{}
	}
	r.cancel = cancel
	r.mu.Unlock()
	if !r.task.named {
		return r.retire(ctx, s)
	}
	err := r.keep(ctx, s)
	switch {
	case ctx.Err() != nil:
		return false
	case errors.As(err, &transient{}):
		r.cfg.Log.Debug("keeping this node's replica running failed", "server", r.component, "err", err)
		r.noteHoldup(&r.trouble.holdup, s, err)
	case err != nil:
		r.problem = r.complaint(r.problem, err)
	}
	r.report(ctx)
	return false
}

// complaint keeps the first words for a problem. Figures in later ones would cost a log entry each.
func (l *loop) complaint(was string, err error) string {
	text := fmt.Sprintf("%.500s", strings.ToValidUTF8(err.Error(), "?"))
	if topic, _, _ := strings.Cut(text, ":"); strings.HasPrefix(was, topic) {
		return was
	}
	l.cfg.Log.Warn("keeping this node's replica running failed", "server", l.component, "err", err)
	return text
}

func (r *replica) report(ctx context.Context) {
	r.reportReplica(ctx, r.port, cmp.Or(r.problem, r.trouble.holdup.problem))
}

func (l *loop) reportReplica(ctx context.Context, port int, problem string) {
	me, named := l.cfg.Cluster.State().Replication.At(l.component).Replica(l.cfg.Node)
	if named && (me.Port != port || me.Problem != problem) && !l.cfg.Offline() {
		_ = l.propose(ctx, state.ReportReplica{Component: l.component, Node: l.cfg.Node, Port: port, Problem: problem}) // each pass tries
	}
}

// retire stops a standby that State does not name. One that was promoted is left to the primary's start.
func (r *replica) retire(ctx context.Context, s *state.State) (over bool) {
	all := s.Replication.At(r.component)
	if _, runs := reconcile.ReplicatedServer(s, r.component); runs && all.Promoting && all.Primary == r.cfg.Node {
		return false
	}
	return !r.cfg.Offline() && r.stop(ctx) == nil // a journal may be older than the standby
}

func (r *replica) stop(ctx context.Context) error {
	r.port = 0
	return r.StopStandby(ctx, r.component)
}

// keep does the next thing for a replica that State names.
func (r *replica) keep(ctx context.Context, s *state.State) error {
	promote, delay, due := r.promotion(ctx, s)
	if !r.task.runs && !due {
		return r.stop(ctx)
	}
	standby, err := r.open(ctx, s, r.component)
	if errors.As(err, &Refusal{}) {
		return cmp.Or(r.stop(ctx), err)
	} else if err != nil {
		return err // commits may wait for a standby that runs
	}
	role, err := standby.Role()
	if err != nil {
		return err
	}
	r.trouble.since = cmp.Or(r.trouble.since, time.Now())
	d := engine.Symptoms{Role: role, Rewound: r.trouble.rewound, Suspect: slices.Contains(s.Replication.At(r.component).Suspects, r.cfg.Node)}
	me, _ := s.Replication.At(r.component).Replica(r.cfg.Node)
	switch {
	case role != engine.Replica && me.Status != state.Async, role == engine.NoData && me.Whole:
		return r.withdraw(ctx, s)
	case due && time.Since(r.due) >= delay:
		return r.promote(ctx, s, standby, role, promote)
	case !r.task.runs, s.Replication.At(r.component).Promoting: // there is nothing to stream from yet
		return nil
	case role == engine.Replica && standby.CanFollow():
		if d.Replay, err = r.follow(ctx, s, standby); d.Replay.Streaming && r.streams(ctx, s, standby) {
			return nil
		}
	}
	d.Dying = err != nil && r.trouble.deaths >= maxFailures
	mendErr := r.mend(ctx, s, standby, d)
	if d.Dying && (mendErr == nil || errors.As(mendErr, &transient{})) {
		return err
	}
	return mendErr
}

func (r *replica) upstream(s *state.State) engine.Upstream {
	up := engine.Upstream{Node: r.cfg.Node}
	if server, _ := reconcile.ReplicatedServer(s, r.component); server.Node == r.task.primary {
		for _, port := range server.Spec.Ports {
			up.Host, up.Port = s.AnnouncedHost(server.InstanceSpec), port
		}
	}
	return up
}

// follow runs the standby, and returns what it says, if it answers.
func (r *replica) follow(ctx context.Context, s *state.State, standby engine.Server) (engine.Replay, error) {
	r.cfg.AwaitRoutes(ctx, s)
	port, err := standby.Follow(ctx, r.upstream(s))
	if exited := new(activate.ExitedError); errors.As(err, &exited) {
		err = fmt.Errorf("%v: %s", exited.Exit, strings.Join(exited.Output[max(0, len(exited.Output)-5):], "; "))
	}
	if err != nil {
		r.port = 0
		r.trouble.deaths++
		return engine.Replay{}, fmt.Errorf("the standby is not running: %w", err)
	}
	replay, err := standby.Replay(ctx)
	if r.port = port; err != nil {
		r.port = 0
	}
	me, _ := s.Replication.At(r.component).Replica(r.cfg.Node)
	cannotConnect := replay.HeldUp && !replay.Streaming && me.Status == state.Async // it connects only after it has replayed all
	if replay.Paused || cannotConnect {                                             // the next start takes the primary's limits, and has no queries
		return engine.Replay{}, r.stop(ctx)
	}
	return replay, nil
}

// streams notes that the standby has a connection. It reports whether the primary agrees that all is well.
func (r *replica) streams(ctx context.Context, s *state.State, standby engine.Server) bool {
	r.trouble.holdup = holdup{}
	var slotless bool
	if r.locked(func() { slotless, r.unanswered = r.slotless, time.Time{} }); !slotless && r.due.IsZero() {
		slotless = withSenders(ctx, standby, engine.Replica, func(ctx context.Context, c engine.Senders) error { return c.Unreserve(ctx) }) == nil
		r.locked(func() { r.slotless = slotless })
	}
	if me, _ := s.Replication.At(r.component).Replica(r.cfg.Node); me.Status == state.Async {
		return false
	}
	r.trouble, r.problem = trouble{}, ""
	return true
}

// withdraw stops the standby and takes it out of the record. The log accepts that only if s is up to date about this replica.
func (r *replica) withdraw(ctx context.Context, s *state.State) error {
	if err := r.stop(ctx); err != nil {
		return err
	}
	me, _ := s.Replication.At(r.component).Replica(r.cfg.Node)
	if err := r.markAsync(ctx, r.component, me); err != nil {
		return transient{err}
	}
	return nil
}

// withSenders does brief work in a session of its own.
func withSenders(ctx context.Context, l engine.Member, role engine.Role, work func(context.Context, engine.Senders) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := l.Senders(ctx, role)
	if err != nil {
		return err
	}
	defer c.Close()
	return work(ctx, c)
}
