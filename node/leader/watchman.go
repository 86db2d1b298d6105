package leader

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
)

const (
	// probeEvery is how often the leader probes each node. probeTimeout covers most of the time after which a silent
	// node is marked down, so that one lost datagram does no harm.
	probeEvery   = 500 * time.Millisecond
	probeTimeout = 2 * time.Second
	// gossipSilence is the minimum time for which a node has been silent when gossip marks it as failed.
	gossipSilence = 1800 * time.Millisecond
)

// watchman is the leader's failure detector: it measures how long each node has been silent. Silence counts on the
// leader's clock, at the earliest from when it first saw the node in State in this term. The leader's own stalls do not count.
//
// The leader hears from raft servers constantly. Followers may be many, so gossip watches them, at a cost independent
// of their number. The leader probes only the followers that gossip suspects.
type watchman struct {
	*Leader
	changed chan struct{} // a node fell silent or was heard again

	mu        sync.Mutex               // guards what follows
	ran       time.Time                // when the watchman last looked at the nodes, which it does at each tick
	late      time.Duration            // by how much this process was late lately
	probing   map[string]bool          // nodes
	met       map[string]time.Time     // the earliest time from which a node's silence counts
	alive     map[string]time.Time     // followers: when gossip last said that they are
	inquiring map[string]bool          // nodes about which witnesses are being asked
	reached   map[string]time.Time     // when a witness last got an answer
	slack     map[string]time.Duration // of the nodes that are silent; see slackOf
}

func newWatchman(l *Leader) *watchman {
	return &watchman{Leader: l, changed: make(chan struct{}, 1), ran: time.Now(), probing: map[string]bool{}, met: map[string]time.Time{}, alive: map[string]time.Time{},
		inquiring: map[string]bool{}, reached: map[string]time.Time{}, slack: map[string]time.Duration{}}
}

// run probes, twice a second, every raft server that was not heard lately and every follower that gossip suspects.
func (w *watchman) run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for range wait.Ticks(ctx, probeEvery) {
		v := w.tick()
		for _, id := range w.unresponsiveRaftServers(v) {
			if w.cfg.Reach != nil && w.begin(w.inquiring, id) {
				probes.Go(func() { w.probeThroughOtherServers(ctx, id, v) })
			}
		}
		direct := w.watchedDirectly()
		for id := range w.cfg.Replica.State().Nodes.All() {
			sure := !direct[id] && w.cfg.Members.Status(id) == mesh.StatusAlive
			if id != w.cfg.Node && !sure && time.Since(w.cfg.Members.Heard(id)) > probeEvery*3/4 && w.begin(w.probing, id) {
				probes.Go(func() { w.probe(ctx, id, v.Slack[id]) })
			}
		}
	}
}

// watchedDirectly returns the ids of the nodes for which gossip does not count. These are the raft servers, and the nodes that
// were switched off: gossip shows those as alive for a while.
func (w *watchman) watchedDirectly() map[string]bool {
	direct := map[string]bool{}
	for _, s := range w.cfg.Replica.Servers() {
		direct[s.ID] = true
	}
	for id, n := range w.cfg.Replica.State().Nodes.Refs("") {
		if n.Off {
			direct[id] = true
		}
	}
	return direct
}

// heard returns when a node was last there, as far as anybody knows. w.mu is held.
func (w *watchman) heard(id string, direct bool, now time.Time) time.Time {
	heard := w.cfg.Members.Heard(id)
	if w.reached[id].After(heard) {
		heard = w.reached[id]
	}
	if direct {
		return heard
	}
	switch w.cfg.Members.Status(id) {
	case mesh.StatusAlive, mesh.StatusSuspect:
		w.alive[id] = now
		return now
	}
	if last := w.alive[id].Add(-gossipSilence); last.After(heard) {
		return last
	}
	return heard
}

// tick halves the patience that a delay of the leader has added, and looks at the nodes.
func (w *watchman) tick() reconcile.View {
	w.mu.Lock()
	w.late /= 2
	w.mu.Unlock()
	return w.look()
}

// excuse takes a stall of this process off each node's silence, because a stalled leader neither probes nor listens.
// view calls it, not the ticker: after a stall, the leader may decide before the ticker runs. w.mu is held.
func (w *watchman) excuse(now time.Time, direct map[string]bool) {
	stall := now.Sub(w.ran) - probeEvery
	w.ran, w.late = now, max(w.late, stall)
	if stall < probeEvery {
		return
	}
	for id, since := range w.met {
		silent := min(now.Sub(since), now.Sub(w.heard(id, direct[id], now)))
		w.met[id] = now.Add(-max(silent-stall, 0))
	}
}

// begin returns false if such a request about the node is under way.
func (w *watchman) begin(underWay map[string]bool, id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if underWay[id] {
		return false
	}
	underWay[id] = true
	return true
}

func (w *watchman) end(underWay map[string]bool, id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(underWay, id)
}

func (w *watchman) probe(ctx context.Context, id string, slack time.Duration) {
	defer w.end(w.probing, id)
	ctx, cancel := context.WithTimeout(ctx, probeTimeout+slack)
	defer cancel()
	if err := w.cfg.Members.Probe(ctx, id); err == nil {
		w.look()
	}
}

// look wakes the leader while there is a node for Decide to mark. It looks at the present state, not at changes, so
// that a node that returns in the first moment of a term is not overlooked.
func (w *watchman) look() reconcile.View {
	s, v, wake := w.cfg.Replica.State(), w.view(), false
	for id, d := range v.Silent {
		down := s.Nodes.At(id).Down
		wake = wake || down && d < v.UpBelow(id) || !down && d >= v.DownAfter(id)
	}
	if wake {
		wait.Wake(w.changed)
	}
	return v
}

// slackOf returns the slack of a node that has been silent for so long. It does not shrink during a silence, which ends
// the connection on which the round trip is measured. w.mu is held.
func (w *watchman) slackOf(id string, silent time.Duration) time.Duration {
	if w.cfg.Slack == nil || silent < probeEvery/2 {
		return 0
	}
	return max(w.slack[id], w.cfg.Slack(id))
}

// view returns what Decide must know of the other nodes.
func (w *watchman) view() reconcile.View {
	v := reconcile.View{Self: w.cfg.Node, Silent: map[string]time.Duration{}, Slack: map[string]time.Duration{}, Parse: w.cfg.Parse}
	w.mu.Lock()
	defer w.mu.Unlock()
	now, nodes, direct := time.Now(), w.cfg.Replica.State().Nodes, w.watchedDirectly()
	w.excuse(now, direct)
	v.Late = w.late
	gone := func(id string, _ time.Time) bool { return !nodes.Has(id) }
	maps.DeleteFunc(w.met, gone)
	maps.DeleteFunc(w.alive, gone)
	maps.DeleteFunc(w.reached, gone)
	for id := range nodes.All() {
		if id == w.cfg.Node {
			v.Silent[id] = 0
			continue
		}
		if w.met[id].IsZero() {
			w.met[id] = now
		}
		heard := w.heard(id, direct[id], now)
		if met := w.met[id]; heard.Before(met) { // nothing that was heard earlier counts, for or against the node
			if now.Sub(met) < reconcile.UpBelow+w.slackOf(id, now.Sub(heard))/2 { // less would mark it up
				continue
			}
			heard = met
		}
		v.Silent[id] = now.Sub(heard)
		if slack := w.slackOf(id, v.Silent[id]); slack > 0 {
			v.Slack[id] = slack
		}
	}
	w.slack = v.Slack
	v.Gone = w.down.since(now)
	return v
}
