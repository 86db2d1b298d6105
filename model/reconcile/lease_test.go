package reconcile_test

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// copied is a deployed service on n1 whose state has a snapshot that n2 holds.
func copied(t *testing.T, policy string) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 3)
	for _, pin := range []string{`"n1"`, `"n1", "n2"`} {
		c.Run(modeltest.Service("db", "state {\n"+policy+"\n}") + "distribution {\n pin = { db = [" + pin + "] }\n}\n")
	}
	if c.Where() != "db@n1" {
		t.Fatalf("db is elsewhere: %s", c.Where())
	}
	c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "copy", Node: "id-n1", At: modeltest.Epoch}})
	c.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: state.SnapshotKey("default", "db", "process", 1), ID: "copy"}}})
	return c
}

const scheduled = "copies = 2\n every = \"1h\"\n"

// A leader fences a node that is down, and only after the lease; then it waits as the policy says, and the state goes on from
// the copy on a timeline of its own.
func TestFenceAndTakeOver(t *testing.T) {
	t.Parallel()
	c := copied(t, scheduled)
	// No state goes on from a snapshot that was only imported.
	c.Must(state.TakeSnapshot{Epoch: 1, Foreign: true, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "imported", Node: "id-n2", At: modeltest.Epoch}})
	c.Decide() // it sets the policy of the leases
	c.Down("n1")
	now := modeltest.Epoch.Add(time.Minute)
	cmds, mem, wake := reconcile.Decide(c.S, c.View(reconcile.FenceAfter-time.Second), reconcile.Memory{}, now)
	for _, cmd := range cmds {
		if _, early := cmd.(state.Fence); early {
			t.Fatal("fenced while the lease may run")
		}
	}
	if !wake.Equal(now.Add(time.Second)) {
		t.Errorf("it looks again at %v", wake)
	}
	cmds, mem, _ = reconcile.Decide(c.S, c.View(reconcile.FenceAfter), mem, now)
	if len(cmds) != 1 || cmds[0] != (state.Fence{ID: "id-n1", Epoch: 2}) {
		t.Fatalf("%+v", cmds)
	}
	c.Must(cmds...)
	if cmds, mem, _ = reconcile.Decide(c.S, c.View(time.Minute), mem, now); len(cmds) != 0 {
		t.Fatalf("right after: %+v", cmds)
	}
	if cmds, mem, _ = reconcile.Decide(c.S, c.View(time.Minute), mem, now.Add(snapshots.DefaultTakeOver-1)); len(cmds) != 0 {
		t.Fatalf("too early: %+v", cmds)
	}
	later := now.Add(snapshots.DefaultTakeOver)
	cmds, mem, _ = reconcile.Decide(c.S, c.View(time.Minute), mem, later)
	if len(cmds) != 1 {
		t.Fatalf("after the wait: %+v", cmds)
	}
	c.Must(cmds...)
	custody := c.S.Custody.At(dbCustody)
	if custody.Node != "" || custody.Snapshot != "copy" || !state.WasTakenOver(custody.Timeline) {
		t.Fatalf("%+v", custody)
	}
	cmds, _, _ = reconcile.Decide(c.S, c.View(time.Minute), mem, later)
	if len(cmds) == 0 {
		t.Fatal("nothing is composed after a take-over")
	}
	if begin, ok := cmds[0].(state.Begin); !ok || !strings.Contains(begin.Why, "goes on from snapshot 1") || !strings.Contains(begin.Why, "is on n1 only") {
		t.Errorf("%+v", cmds[0])
	}
	c.Must(cmds...)
	c.Settle()
	if c.Where() != "db@n2" || c.Instance("db").Spec.Timeline != custody.Timeline {
		t.Errorf("%s on timeline %q", c.Where(), c.Instance("db").Spec.Timeline)
	}
	c.Up("n1")
	c.Decide()
	c.Settle()
	if c.Where() != "db@n2" || c.S.Nodes.At("id-n1").Fenced || len(c.S.ServiceInstances("default", "db")) != 1 {
		t.Errorf("after the return: %s, %+v, %d instances", c.Where(), c.S.Nodes.At("id-n1"), len(c.S.ServiceInstances("default", "db")))
	}
}

// A node that is not fenced keeps its exclusive services against all others; who is fenced holds nothing.
func TestFencedHoldsNothing(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("one", "exclusive = true"))
	on := c.Instance("one").Node
	c.Down(c.S.NodeName(on))
	c.Decide()
	for range 5 {
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	if r := c.Instance("one"); r.Node == on || r.Phase != state.Prepared || !strings.Contains(state.CanStart(c.S, r), "may still be running") {
		t.Fatalf("%s on %s: %q", r.Phase, r.Node, state.CanStart(c.S, r))
	}
	if res := c.Apply(state.Fence{ID: on, Epoch: 1})[0]; res.Code != state.ErrEpoch {
		t.Fatalf("fenced in an old epoch: %+v", res)
	}
	c.Must(state.Fence{ID: on, Epoch: 2})
	c.Settle()
	if r := c.Instance("one"); r.Node == on || r.Phase != state.Active {
		t.Errorf("%s on %s", r.Phase, r.Node)
	}
}

func TestWhyNoTakeOver(t *testing.T) {
	t.Parallel()
	now := modeltest.Epoch.Add(time.Minute)
	for _, x := range []struct {
		policy string
		do     func(c *modeltest.Cluster)
		at     time.Time
		want   string
	}{
		{scheduled, func(*modeltest.Cluster) {}, now, "a failover needs a node that is marked down, and the service's node is up"},
		{scheduled, func(c *modeltest.Cluster) { c.Down("n1") }, now, "whether the node comes back"},
		{scheduled, func(c *modeltest.Cluster) { c.Fenced("n1") }, now, ""},
		{scheduled + `take_over = "never"`, func(c *modeltest.Cluster) { c.Fenced("n1") }, now, `take_over is "never"`},
		{"copies = 2", func(c *modeltest.Cluster) { c.Fenced("n1") }, now, "no snapshot schedule"},
		{"copies = 2", func(c *modeltest.Cluster) { c.Fenced("n1") }, now, "restore db --take-over"},
		{"copies = 2", func(c *modeltest.Cluster) { c.Fenced("n1"); c.Down("n2") }, now, "start n1 again"},
		{`copies = 2
			take_over = "5m"`, func(c *modeltest.Cluster) { c.Fenced("n1") }, now.Add(1000 * time.Hour), ""},
		{scheduled, func(c *modeltest.Cluster) { c.Fenced("n1") }, now.Add(3 * time.Hour), "older than twice the snapshot interval"},
		{scheduled, func(c *modeltest.Cluster) { c.Fenced("n1"); c.Down("n2") }, now, "no other node that is up"},
	} {
		c := copied(t, x.policy)
		x.do(c)
		cmd, _, why := plan.TakeOverOf(c.S, dbCustody, x.at)
		if (x.want == "") != (why == "") || !strings.Contains(why, x.want) {
			t.Errorf("%s: %q, want %q", x.policy, why, x.want)
		}
		if why == "" && c.Apply(cmd)[0].Code != state.OK {
			t.Errorf("%s: refused", x.policy)
		}
	}
}

// A state whose service may run nowhere else is left where it is: nothing would be won.
func TestNoTakeOverForNobody(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Run(modeltest.Service("db", "state {\n"+scheduled+"}") + "distribution {\n pin = { db = [\"n1\"] }\n}\n")
	c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "copy", Node: "id-n1", At: modeltest.Epoch}})
	c.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: state.SnapshotKey("default", "db", "process", 1), ID: "copy"}}})
	c.Fenced("n1")
	mem := reconcile.Memory{}
	for i := range 5 {
		var cmds []state.Command
		cmds, mem, _ = reconcile.Decide(c.S, c.View(time.Minute), mem, modeltest.Epoch.Add(time.Duration(i)*snapshots.DefaultTakeOver/2))
		for _, cmd := range cmds {
			if _, ok := cmd.(state.TakeOver); ok {
				t.Fatalf("%+v", cmd)
			}
		}
		c.Apply(cmds...)
	}
	c.Up("n1")
	c.Decide()
	c.Settle()
	if custody := c.S.Custody.At(dbCustody); custody.Node != "id-n1" || custody.Timeline != "" {
		t.Errorf("%+v", custody)
	}
}

// A service that works on the files of a state is as exclusive as the state.
func TestExclusive(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("plain", "") + modeltest.Service("alone", "exclusive = true") + modeltest.Service("kept", "state {}") + modeltest.Service("shared", "state {}\nexclusive = false") +
		`service "data" {
			type = "sqlite-database"
		}
		service "user" {
			type = "process"
			depends_on = ["data"]
			run {
				command = ["run", dep.data.path]
			}
		}`)
	for name, want := range map[string]bool{"plain": false, "alone": true, "kept": true, "shared": false, "data": true, "user": true} {
		if got := c.Instance(name).Exclusive; got != want {
			t.Errorf("%s: exclusive %t", name, got)
		}
	}
	if !(reconcile.Permits{}).NeedLease(c.S, c.Instance("alone").Node) || (reconcile.Permits{}).NeedLease(c.S, "id-nobody") {
		t.Error("who needs a lease")
	}
}

// Without a quorum only what was active, needs no lease and does not run is started.
func TestOffline(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("a", "") + modeltest.Service("b", "") + modeltest.Service("kept", "state {}"))
	own := reconcile.Own{Processes: map[string]reconcile.Process{c.Instance("b").Key: {Running: true}}}
	steps, _ := reconcile.NextOffline(c.S, "id-n1", own, modeltest.Epoch)
	if len(steps) != 1 || steps[0].Instance != c.Instance("a").Key || steps[0].Kind != reconcile.StepRepair {
		t.Errorf("%+v", steps)
	}
	c.Down("n1")
	if steps, _ := reconcile.NextOffline(c.S, "id-n1", own, modeltest.Epoch); len(steps) != 0 {
		t.Errorf("of what was lost: %+v", steps)
	}
}

// A node that comes and goes is believed later each time; one that was up for long at once.
func TestFlappingNodeWaits(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	now, mem := modeltest.Epoch, reconcile.Memory{}
	round := func(silent time.Duration) (cmds []state.Command) {
		t.Helper()
		v := reconcile.View{Silent: map[string]time.Duration{"id-n1": 0, "id-n2": silent}}
		cmds, mem, _ = reconcile.Decide(c.S, v, mem, now)
		c.Must(cmds...)
		return cmds
	}
	upAfter := func() time.Duration {
		t.Helper()
		if cmds := round(time.Minute); len(cmds) != 1 {
			t.Fatalf("not marked down: %+v", cmds)
		}
		now = now.Add(5 * time.Second)
		for began := now; ; now = now.Add(100 * time.Millisecond) {
			if len(round(0)) == 1 {
				return now.Sub(began)
			}
			if now.Sub(began) > 2*time.Minute {
				t.Fatal("never marked up")
			}
		}
	}
	for i, want := range []time.Duration{0, time.Second, 2 * time.Second, 4 * time.Second} {
		if got := upAfter(); got != want {
			t.Errorf("time %d: after %v, want %v", i+1, got, want)
		}
	}
	if round(time.Minute); len(round(0)) > 0 {
		t.Error("heard for an instant, and marked up")
	}
	if round(2 * time.Second); len(round(0)) > 0 {
		t.Error("silent in between, and that is not counted")
	}
	now = now.Add(time.Minute)
	round(0)
	now = now.Add(reconcile.FlapMemory + time.Second)
	round(0)
	if got := upAfter(); got != 0 {
		t.Errorf("after a long time up: %v", got)
	}
}

// A node leaves only with nothing left on it, and does not come back by being heard.
func TestLeave(t *testing.T) {
	t.Parallel()
	c := copied(t, "copies = 1")
	leave := func() state.Result { return c.Apply(state.Leave{ID: "id-n1", Epoch: c.S.Nodes.At("id-n1").Epoch})[0] }
	if res := leave(); res.Code != state.ErrGate || !strings.Contains(res.Message, "db is still there") {
		t.Fatalf("%+v", res)
	}
	c.Drain("n1", true)
	c.Decide()
	c.Settle()
	if res := leave(); res.Code != state.ErrGate || !strings.Contains(res.Message, "no other node that is up has snapshot 2") {
		t.Fatalf("%+v", res) // that of the move
	}
	c.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: state.SnapshotKey("default", "db", "process", 2), ID: "state"}}})
	c.Must(state.Leave{ID: "id-n1", Epoch: c.S.Nodes.At("id-n1").Epoch})
	if n := c.S.Nodes.At("id-n1"); !n.Left || !n.Down || !n.Fenced || n.Takes() {
		t.Errorf("%+v", n)
	}
	if cmds, _, _ := reconcile.Decide(c.S, reconcile.View{Silent: map[string]time.Duration{"id-n1": 0}}, reconcile.Memory{}, modeltest.Epoch); len(cmds) > 0 {
		t.Errorf("heard on its way out: %+v", cmds)
	}
	c.Must(state.Rejoin{ID: "id-n1"})
	c.Up("n1")
	if n := c.S.Nodes.At("id-n1"); n.Left || n.Down || n.Fenced || !n.Takes() {
		t.Errorf("after its return: %+v", n)
	}
}

// A node that is away is marked down a tenth later than it should be back, by the clock of whoever leads then; fenced only after that.
func TestAwayIsNotDown(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Must(state.GoAway{ID: "id-n1", Epoch: 1, Within: time.Minute, At: modeltest.Epoch})
	decide := func(goneFor time.Duration) string {
		t.Helper()
		cmds, _, wake := reconcile.Decide(c.S, c.View(goneFor), reconcile.Memory{}, modeltest.Epoch)
		if len(cmds) == 0 && wake.IsZero() {
			t.Error("nobody looks again")
		}
		return kinds(cmds)
	}
	if got := decide(65 * time.Second); got != "" {
		t.Fatalf("before its time is over: %s", got)
	}
	v := c.View(time.Hour)
	v.Gone["id-n1"] = reconcile.Gone{Epoch: 1, For: time.Hour}
	if cmds, _, _ := reconcile.Decide(c.S, v, reconcile.Memory{}, modeltest.Epoch); len(cmds) != 0 {
		t.Fatalf("for another absence: %s", kinds(cmds))
	}
	if got := decide(66 * time.Second); got != "down id-n1" {
		t.Fatalf("after its time is over: %q", got)
	}
}
