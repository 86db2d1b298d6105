package leader

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// A decision that is refused again and again for one reason is tried less and less often; another reason begins anew.
func TestRefusalsPause(t *testing.T) {
	t.Parallel()
	var r refusals
	for i, want := range []time.Duration{0, 200 * time.Millisecond, 400 * time.Millisecond, 800 * time.Millisecond} {
		if got := r.pause("a"); got != want {
			t.Errorf("refusal %d: %v", i+1, got)
		}
	}
	for range 50 {
		if got := r.pause("a"); got > 10*time.Second || got <= 0 {
			t.Fatalf("%v", got)
		}
	}
	if got := r.pause("a"); got != 10*time.Second {
		t.Errorf("in the end: %v", got)
	}
	if got := r.pause("b"); got != 0 {
		t.Errorf("another reason: %v", got)
	}
}

// replica is a leader's copy of State, whose raft servers are known.
type replica struct {
	s       *state.State
	servers []string
}

func (r *replica) State() *state.State              { return r.s }
func (r *replica) Watch() (<-chan struct{}, func()) { return nil, func() {} }
func (r *replica) Servers() []raftfsm.Server {
	var out []raftfsm.Server
	for _, id := range r.servers {
		out = append(out, raftfsm.Server{ID: id})
	}
	return out
}
func (r *replica) ProposeLocal(context.Context, ...state.Command) ([]state.Result, error) {
	return nil, raftfsm.ErrNotLeader
}

// members is what a mesh says: when each node was heard, and which ones gossip does not have alive.
type members struct {
	heard map[string]time.Time
	gone  map[string]bool
}

func (m members) Heard(node string) time.Time { return m.heard[node] }
func (m members) Status(node string) mesh.Status {
	if m.gone[node] {
		return mesh.StatusFailed
	}
	return mesh.StatusAlive
}
func (m members) Probe(context.Context, string) error { return context.DeadlineExceeded }

func withNodes(nodes ...state.Node) *state.State {
	s := &state.State{}
	for _, n := range nodes {
		s.Nodes = s.Nodes.Set(n.ID, n)
	}
	return s
}

// A raft server is silent since the leader heard it; a follower, of which gossip is sure, is not. Nothing from before
// this term counts for a node or against it.
func TestSilence(t *testing.T) {
	t.Parallel()
	now := time.Now()
	m := members{map[string]time.Time{"b": now.Add(-4 * time.Second), "c": now.Add(-time.Minute), "d": now.Add(-time.Minute)}, map[string]bool{"d": true}}
	l := New(Config{Node: "a", Members: m, Log: slog.New(slog.DiscardHandler),
		Replica: &replica{s: withNodes(state.Node{ID: "a"}, state.Node{ID: "b"}, state.Node{ID: "c"}, state.Node{ID: "d"}), servers: []string{"a", "b"}}})
	w := newWatchman(l)
	if v := w.view(); !slices.Equal(slices.Sorted(maps.Keys(v.Silent)), []string{"a", "c"}) || v.Silent["a"] != 0 || v.Silent["c"] > time.Second {
		t.Errorf("in the first moment: %v", v.Silent)
	}
	for id := range w.met {
		w.met[id] = now.Add(-10 * time.Second)
	}
	v := w.view()
	if b := v.Silent["b"]; b < 4*time.Second || b > 6*time.Second {
		t.Errorf("a server that was heard four seconds ago is silent for %v", b)
	}
	if d := v.Silent["d"]; d < 10*time.Second || d > 12*time.Second {
		t.Errorf("a node that was not heard in the ten seconds of this term is silent for %v", d)
	}
	if w.look(); len(w.changed) != 1 {
		t.Error("the leader is not told that nodes are silent")
	}
}

// A leader that was stalled has not listened, so that time is not held against any node. A dead node is still marked down.
func TestOwnStallIsNoSilence(t *testing.T) {
	t.Parallel()
	for _, stall := range []time.Duration{3 * time.Second, 10 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m := members{map[string]time.Time{}, map[string]bool{}}
			s := withNodes(state.Node{ID: "a"}, state.Node{ID: "server"}, state.Node{ID: "follower"}, state.Node{ID: "down", Down: true, Fenced: true})
			m.gone["down"] = true
			w := newWatchman(New(Config{Node: "a", Members: m, Replica: &replica{s: s, servers: []string{"a", "server"}}}))
			decide := func() []state.Command {
				cmds, _, _ := reconcile.Decide(s, w.view(), reconcile.Memory{}, time.Now())
				return cmds
			}
			for range 10 {
				time.Sleep(probeEvery) // the bubble's clock
				m.heard["server"] = time.Now()
				w.tick()
			}
			time.Sleep(time.Millisecond)
			m.heard["server"] = time.Now() // raft's heartbeats come between the ticks
			time.Sleep(stall)
			if cmds := decide(); len(cmds) > 0 {
				t.Errorf("after a stall of %v, before the next tick: %+v", stall, cmds)
			}
			m.gone["follower"] = true
			w.tick()
			for awake := probeEvery; awake < reconcile.DownAfter-gossipSilence; awake += probeEvery {
				time.Sleep(probeEvery)
				w.tick()
				if cmds := decide(); len(cmds) > 0 {
					t.Errorf("%v after a stall of %v: %+v", awake, stall, cmds)
				}
			}
			for range 20 {
				time.Sleep(probeEvery)
				w.tick()
			}
			if cmds := decide(); len(cmds) != 2 {
				t.Errorf("two nodes have stayed silent after a stall of %v: %+v", stall, cmds)
			}
		})
	}
}

// A leader that is stalled again and again still finds a dead node.
func TestStallsHideNoDeath(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := withNodes(state.Node{ID: "a"}, state.Node{ID: "dead"})
		w := newWatchman(New(Config{Node: "a", Members: members{}, Replica: &replica{s: s, servers: []string{"a", "dead"}}}))
		for range 20 {
			time.Sleep(4 * probeEvery)
			w.tick()
		}
		if cmds, _, _ := reconcile.Decide(s, w.view(), reconcile.Memory{}, time.Now()); len(cmds) != 1 {
			t.Errorf("%+v with %+v", cmds, w.view())
		}
	})
}

// A node that the log has down by the time at which the leader has proved that it leads gets no lease.
func TestGrantLease(t *testing.T) {
	t.Parallel()
	up, down := withNodes(state.Node{ID: "b", Epoch: 1}), withNodes(state.Node{ID: "b", Epoch: 1, Down: true})
	for _, c := range []struct {
		name          string
		before, after *state.State
		proof         error
		code          string
	}{
		{"up", up, up, nil, ""},
		{"down", down, down, nil, api.CodeConflict},
		{"marked down meanwhile", up, down, nil, api.CodeConflict},
		{"another one leads", up, up, raftfsm.ErrNotLeader, rpc.ErrNoLeader.Code},
	} {
		r := &replica{s: c.before}
		prove := func(context.Context) (uint64, error) { r.s = c.after; return 0, c.proof }
		if err := New(Config{Node: "a", Replica: r, ReadIndex: prove}).GrantLease(t.Context(), "b", 1); api.CodeOf(err) != c.code {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// Each time that a node is marked down counts from its own beginning.
func TestDowntimes(t *testing.T) {
	t.Parallel()
	var d downtimes
	begin := time.Now()
	for _, step := range []struct {
		at   time.Duration
		node state.Node
		want time.Duration
	}{
		{0, state.Node{ID: "b", Epoch: 1, Down: true}, 0},
		{5 * time.Second, state.Node{ID: "b", Epoch: 1, Down: true}, 5 * time.Second},
		{6 * time.Second, state.Node{ID: "b", Epoch: 2}, -1},
		{7 * time.Second, state.Node{ID: "b", Epoch: 2, Down: true}, 0},
		{9 * time.Second, state.Node{ID: "b", Epoch: 3, Down: true}, 0}, // it was up in between, which this node did not see
	} {
		now := begin.Add(step.at)
		d.look(withNodes(step.node), now)
		if got, down := d.since(now)["b"]; down != (step.want >= 0) || down && got != (reconcile.Gone{Epoch: step.node.Epoch, For: step.want}) {
			t.Errorf("at %v: down %v, for %+v", step.at, down, got)
		}
	}
}
