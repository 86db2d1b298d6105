package reconcile_test

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// rescue is a cluster with a state on n1 that may also run on n2 and n3. n4 holds its snapshots 1 to 3: a, b and c.
type rescue struct {
	*modeltest.Cluster
	t   *testing.T
	mem reconcile.Memory
	now time.Time
}

func newRescue(t *testing.T) *rescue {
	t.Helper()
	o := &rescue{Cluster: modeltest.NewCluster(t, 4), t: t, now: modeltest.Epoch}
	o.Upgrade()
	for _, pin := range []string{`"n1"`, `"n1", "n2", "n3"`} {
		o.Run(modeltest.Service("db", "state {\n"+scheduled+"take_over = \"5s\"\n}") + modeltest.Pin("db = ["+pin+"]"))
	}
	for i, id := range []string{"a", "b", "c"} { // a is too old for an automatic take-over
		at := modeltest.Epoch.Add(time.Duration(i-2) * 90 * time.Minute)
		o.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: id, Node: "id-n1", At: at}})
		o.hold("id-n4", id)
	}
	return o
}

func (o *rescue) hold(node, id string) {
	snap, _ := o.S.SnapshotByID(dbCustody, id)
	o.Must(state.HoldSnapshots{Node: node, Items: []state.HeldSnapshot{{Key: snap.Key(), ID: id}}})
}

func (o *rescue) condemn(id string) {
	snap, _ := o.S.SnapshotByID(dbCustody, id)
	o.Must(state.RecordVerification{Key: snap.Key(), ID: id, Verification: state.Verification{Verdict: state.VerdictBad, Node: "id-n1", At: o.now}})
}

// lead lets the leader decide once a second.
func (o *rescue) lead(seconds int) {
	for range seconds {
		var cmds []state.Command
		o.now = o.now.Add(time.Second)
		cmds, o.mem, _ = reconcile.Decide(o.S, o.View(time.Minute), o.mem, o.now)
		o.Must(cmds...)
	}
}

// takeOver ends n1, and lets the leader or a person take over.
func (o *rescue) takeOver(manual, exact bool) {
	if o.Fenced("n1"); manual {
		o.Must(state.TakeOver{System: "default", Service: "db", Container: "process", Node: "id-n1", Epoch: 2, Snapshot: 3, At: o.now, Manual: true, Exact: exact})
	}
	o.lead(10)
}

func (o *rescue) reach(phase state.Phase) state.Instance {
	o.t.Helper()
	for range 100 {
		if r := o.Instance("db"); r.Phase == phase {
			return r
		}
		o.lead(1)
		o.Advance(o.Instance("db"))
	}
	o.t.Fatalf("db is %s, not %s", o.Instance("db").Phase, phase)
	return state.Instance{}
}

// fail has n restores fail. It returns the copies that were tried, with a + where the node changed.
func (o *rescue) fail(n int, unloadable bool) (tried string) {
	for range n {
		r := o.reach(state.Restoring)
		tried += o.S.Custody.At(dbCustody).Snapshot
		o.Must(state.Reports{Node: r.Node, Epoch: 1, Items: []state.Report{{Instance: r.Key, Phase: state.Failed, Claim: r.Claim, Unloadable: unloadable}}})
		if o.lead(3); o.Instance("db").Node != r.Node {
			tried += "+"
		}
	}
	return tried
}

func (o *rescue) wantHistory(text string) {
	o.t.Helper()
	if g, _ := o.S.Generation("default", o.S.Systems.At("default").Generation); !strings.Contains(g.Why, text) {
		o.t.Errorf("history says %q, not %q", g.Why, text)
	}
}

func TestFallBackOrder(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		manual, exact, passing bool
		bad, want              string
	}{
		"automatic":       {want: "c+cb+bccc"},
		"by a person":     {manual: true, want: "c+cb+ba+ac"},
		"by number":       {manual: true, exact: true, want: "ccccccc"},
		"a passing cause": {passing: true, want: "c+cccccc"},
		"newest is bad":   {bad: "c", want: "b+bbbbbb"},
		"older is bad":    {manual: true, bad: "b", want: "c+ca+accc"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newRescue(t)
			if x.bad != "" {
				o.condemn(x.bad)
			}
			o.takeOver(x.manual, x.exact)
			if got := o.fail(7, !x.passing); got != x.want {
				t.Errorf("tried %s, want %s", got, x.want)
			}
			if why, _ := snapshots.Garbage(o.S, "id-n1", "default", "db", "process"); why != "" || len(state.Expired(o.S, "default", "db", state.StatePolicy{Keep: 2})) > 0 {
				t.Errorf("what it may fall back to can be deleted: %q", why)
			}
			o.Up("n1")
			o.lead(3)
			o.wantHistory("n1 is online again, and the service continues with all its data")
			o.Settle()
			if c := o.S.Custody.At(dbCustody); o.Where() != "db@n1" || c.Timeline != "" || len(o.SnapshotsOf("db")) != 3 {
				t.Errorf("%s with %+v and %v", o.Where(), c, o.SnapshotsOf("db"))
			}
		})
	}
}

func TestOldNodeReturnsDuringTakeOver(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		phase        state.Phase
		manual, home bool
	}{{state.Restoring, false, true}, {state.Restored, false, true}, {state.Starting, false, false}, {state.Active, false, false}, {state.Restoring, true, false}} {
		o := newRescue(t)
		o.takeOver(x.manual, false)
		r := o.reach(x.phase)
		o.Up("n1")
		o.lead(3)
		if x.home && x.phase == state.Restoring {
			o.Report(r, state.Failed, "") // its node gives up what is not wanted
		}
		if o.reach(state.Active); (o.Where() == "db@n1") != x.home {
			t.Errorf("%+v: %s", x, o.Where())
		}
	}
}

func TestFallBackWhenHoldersAreGone(t *testing.T) {
	t.Parallel()
	o := newRescue(t)
	o.hold("id-n2", "b")
	o.takeOver(false, false)
	o.Fenced("n4")
	if o.lead(4); o.S.Custody.At(dbCustody).Snapshot != "c" {
		t.Fatal("the holder was not waited for")
	}
	o.lead(4)
	o.wantHistory("no node that is up has snapshot 3; its state goes on from snapshot 2")
	o.reach(state.Active)
}

func TestFallBackAfterRemoval(t *testing.T) {
	t.Parallel()
	o := newRescue(t)
	o.condemn("c")
	o.Fenced("n1")
	o.Must(state.RemoveNode{ID: "id-n1", At: o.now})
	if got := o.fail(2, true); got != "b+b" {
		t.Errorf("tried %s", got)
	}
	o.wantHistory("goes on from snapshot 1")
	o.reach(state.Active)
}

func TestFallBackFromARemote(t *testing.T) {
	t.Parallel()
	const onRemote = "restoring its state: remote far: unavailable"
	for _, x := range []struct {
		reason       string
		remoteFailed bool
		want         string
	}{{"any words", true, "b"}, {onRemote, false, "c"}} {
		o := newRescue(t)
		streamed, _ := o.S.SnapshotByID(dbCustody, "c")
		streamed.Holders, streamed.Remote = nil, "far"
		o.S.Snapshots = o.S.Snapshots.Set(streamed.Key(), streamed)
		o.takeOver(false, false)
		for range 2 { // on two nodes
			r := o.reach(state.Restoring)
			o.Must(state.Reports{Node: r.Node, Epoch: o.S.Nodes.At(r.Node).Epoch, At: o.now,
				Items: []state.Report{{Instance: r.Key, Phase: state.Failed, Claim: r.Claim, Reason: x.reason, RemoteFailed: x.remoteFailed}}})
			o.lead(1)
		}
		if got := o.S.Custody.At(dbCustody).Snapshot; got != x.want {
			t.Errorf("%+v: the take-over is at %s", x, got)
		}
	}
}
