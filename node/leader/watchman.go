package leader

import (
	"context"
	"maps"
	"sync"
	"time"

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

	mu      sync.Mutex           // guards what follows
	ran     time.Time            // when the watchman last looked at the nodes, which it does at each tick
	late    time.Duration        // by how much this process was late lately
	probing map[string]bool      // nodes
	met     map[string]time.Time // the earliest time from which a node's silence counts
	alive   map[string]time.Time // followers: when gossip last said that they are
}

func newWatchman(l *Leader) *watchman {
	return &watchman{Leader: l, changed: make(chan struct{}, 1), ran: time.Now(), probing: map[string]bool{}, met: map[string]time.Time{}, alive: map[string]time.Time{}}
}

// run probes, twice a second, every raft server that was not heard lately and every follower that gossip suspects.
func (w *watchman) run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	t := time.NewTicker(probeEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		w.tick()
		direct := w.watchedDirectly()
		for id := range w.cfg.Replica.State().Nodes.All() {
			sure := !direct[id] && w.cfg.Members.Status(id) == mesh.StatusAlive
			if id != w.cfg.Node && !sure && time.Since(w.cfg.Members.Heard(id)) > probeEvery*3/4 && w.begin(id) {
				probes.Go(func() { w.probe(ctx, id) })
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
func (w *watchman) tick() {
	w.mu.Lock()
	w.late /= 2
	w.mu.Unlock()
	w.look()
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

// begin returns false if a probe of the node is under way.
func (w *watchman) begin(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.probing[id] {
		return false
	}
	w.probing[id] = true
	return true
}

func (w *watchman) probe(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := w.cfg.Members.Probe(ctx, id); err == nil {
		w.look()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.probing, id)
}

// look wakes the leader while there is a node for Decide to mark. It looks at the present state, not at changes, so
// that a node that returns in the first moment of a term is not overlooked.
func (w *watchman) look() {
	s, wake := w.cfg.Replica.State(), false
	for id, d := range w.view().Silent {
		down := s.Nodes.At(id).Down
		wake = wake || down && d < reconcile.UpBelow || !down && d >= reconcile.DownAfter
	}
	if wake {
		select {
		case w.changed <- struct{}{}:
		default:
		}
	}
}

// view returns what Decide must know of the other nodes.
func (w *watchman) view() reconcile.View {
	v := reconcile.View{Self: w.cfg.Node, Silent: map[string]time.Duration{}, Parse: w.cfg.Parse}
	w.mu.Lock()
	defer w.mu.Unlock()
	now, nodes, direct := time.Now(), w.cfg.Replica.State().Nodes, w.watchedDirectly()
	w.excuse(now, direct)
	v.Late = w.late
	gone := func(id string, _ time.Time) bool { return !nodes.Has(id) }
	maps.DeleteFunc(w.met, gone)
	maps.DeleteFunc(w.alive, gone)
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
			if now.Sub(met) < probeEvery*2 {
				continue
			}
			heard = met
		}
		v.Silent[id] = now.Sub(heard)
	}
	v.Gone = w.down.since(now)
	return v
}
