package reconcile_test

import (
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	dbLease    = "default/db"
	eitherNode = `db = ["n1", "n2"]`
	// fileUser is a program that works on the files of db.
	fileUser = `
service "db" { type = "sqlite-database" }
service "app" {
  type       = "process"
  depends_on = ["db"]
  run { command = ["run", dep.db.path] }
}
`
)

// leasing deploys a model with db on n1, and then lets db run on the nodes that pins names. n2 holds a snapshot of db.
func leasing(t *testing.T, model, pins string) (*modeltest.Cluster, reconcile.Own) {
	t.Helper()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Run(model + modeltest.Pin(`db = ["n1"]`))
	c.Run(model + modeltest.Pin(pins))
	if db := c.Instance("db"); db.Managed {
		c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: db.Container, ID: "copy", Node: "id-n1", At: modeltest.Epoch}})
		c.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: state.SnapshotKey("default", "db", db.Container, 1), ID: "copy"}}})
	}
	c.Decide()
	own := reconcile.Own{Permits: reconcile.Permits{}, Processes: map[string]reconcile.Process{}}
	hold(c, own, false)
	return c, own
}

// hold has n1 change its leases.
func hold(c *modeltest.Cluster, own reconcile.Own, soleVoter bool) state.HoldLeases {
	cmd, _ := reconcile.LeaseChanges(c.S, "id-n1", own, soleVoter)
	c.Must(cmd)
	for _, item := range cmd.Items {
		own.Permits[item.Key] = reconcile.Permit{Term: item.Term, Mark: c.S.Index}
	}
	return cmd
}

func stateful(policy string) string { return modeltest.Service("db", "state {\n"+policy+"\n}") }

// leadFor applies what a leader decides at once, and what it decides after a time.
func leadFor(c *modeltest.Cluster, d time.Duration) {
	var mem reconcile.Memory
	for _, at := range []time.Duration{0, 0, 0, d, d, d} {
		var cmds []state.Command
		cmds, mem, _ = reconcile.Decide(c.S, c.View(time.Minute), mem, modeltest.Epoch.Add(at))
		c.Must(cmds...)
	}
}

func TestTermsOfLeases(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		model, pins string
		want        time.Duration
	}{
		"default state":          {stateful(""), eitherNode, state.Unlimited},
		"scheduled copies":       {stateful(scheduled), eitherNode, snapshots.DefaultTakeOver},
		"a wait":                 {stateful(scheduled + `take_over = "30s"`), eitherNode, 30 * time.Second},
		"never":                  {stateful(scheduled + `take_over = "never"`), eitherNode, state.Unlimited},
		"one node only":          {stateful(scheduled), `db = ["n1"]`, state.Unlimited},
		"written, with state":    {modeltest.Service("db", "exclusive = true\n state {}"), eitherNode, snapshots.DefaultTakeOver},
		"written, without state": {modeltest.Service("db", "exclusive = true"), eitherNode, 10 * time.Second},
		"not exclusive":          {modeltest.Service("db", ""), eitherNode, 0},
		"user of files":          {fileUser, eitherNode, state.Unlimited},
	} {
		c, own := leasing(t, k.model, k.pins)
		c.Down("n2") // changes no lease
		c.Decide()
		hold(c, own, false)
		for _, r := range c.S.SystemInstances("default") {
			if got := c.S.Leases.At(r.LeaseKey()).TermOf("id-n1"); got != k.want {
				t.Errorf("%s: %s has a term of %v, want %v", name, r.Service, got, k.want)
			}
		}
		if got, want := own.Permits.NeedLease(c.S, "id-n1"), k.want > 0 && k.want < state.Unlimited; got != want {
			t.Errorf("%s: the node renews a lease: %t", name, got)
		}
	}
}

func TestExtensionLeavesTimeToStop(t *testing.T) {
	t.Parallel()
	for _, k := range []struct{ term, grace, stop, kill time.Duration }{
		{0, 10 * time.Second, 0, 0},
		{110 * time.Second, 10 * time.Second, 91 * time.Second, 100 * time.Second},
		{11 * time.Second, time.Minute, 5 * time.Second, 10 * time.Second},
	} {
		if stop, kill := reconcile.Extension(k.term, k.grace); stop != k.stop || kill != k.kill {
			t.Errorf("%+v: got %v and %v", k, stop, kill)
		}
	}
}

func TestShorterWaitCountsOnceAcknowledged(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"", scheduled} {
		for _, acknowledged := range []bool{false, true} {
			c, own := leasing(t, stateful(before), eitherNode)
			c.Run(stateful(scheduled+`take_over = "5s"`) + modeltest.Pin(eitherNode))
			if c.Decide(); acknowledged {
				hold(c, own, false)
			}
			c.Fenced("n1")
			leadFor(c, time.Minute)
			if taken := c.S.Custody.At(dbCustody).Node == ""; taken != acknowledged {
				t.Errorf("after %q, acknowledged %t: taken over: %t", before, acknowledged, taken)
			}
		}
	}
}

func TestSoleVoterNeedsNoLease(t *testing.T) {
	t.Parallel()
	c, own := leasing(t, stateful(scheduled), eitherNode)
	c.S = plan.WithNodes(c.S, func(n state.Node) state.Node { n.Server = false; return n }, "id-n1")
	if cmd, _ := reconcile.LeaseChanges(c.S, "id-n1", own, true); c.Apply(cmd)[0].Code != state.ErrDenied {
		t.Error("a worker can keep its services from being taken over")
	}
	c.S = plan.WithNodes(c.S, func(n state.Node) state.Node { n.Server = true; return n }, "id-n1")
	hold(c, own, true)
	shorten := hold(c, own, false)
	if !state.Leased(c.S, c.Instance("db")) {
		t.Error("it takes no lease when there are other voters")
	}
	hold(c, own, true)
	if res := c.Apply(shorten)[0]; res.Code != state.ErrStale || state.Leased(c.S, c.Instance("db")) {
		t.Errorf("a late duplicate: %+v, %+v", res, c.S.Leases.At(dbLease))
	}
}

func TestNewLeaderWaitsAWholeLease(t *testing.T) {
	t.Parallel()
	c, _ := leasing(t, stateful(""), eitherNode)
	c.Down("n1")
	v := c.View(time.Hour)
	v.Elected = modeltest.Epoch
	for after, want := range map[time.Duration]bool{reconcile.FenceAfter - 1: false, reconcile.FenceAfter: true} {
		cmds, _, _ := reconcile.Decide(c.S, v, reconcile.Memory{}, v.Elected.Add(after))
		if got := slices.ContainsFunc(cmds, func(cmd state.Command) bool { _, is := cmd.(state.Fence); return is }); got != want {
			t.Errorf("%v after the election: %+v", after, cmds)
		}
	}
}

func TestRemovalWaitsOutLeases(t *testing.T) {
	t.Parallel()
	for policy, waits := range map[string]bool{"": false, scheduled: true} {
		c, _ := leasing(t, stateful(policy), eitherNode)
		c.Must(state.RemoveNode{ID: "id-n1"})
		if leadFor(c, time.Minute); c.S.Nodes.Has("id-n1") != waits {
			t.Errorf("%q: the removal waits: %t", policy, !waits)
		}
		if leadFor(c, snapshots.DefaultTakeOver); c.S.Nodes.Has("id-n1") || c.S.Leases.At(dbLease).Binds() {
			t.Errorf("%q: the node is not gone: %+v", policy, c.S.Leases.At(dbLease))
		}
	}
}

func TestForcedTakeOverRevokesTheGroup(t *testing.T) {
	t.Parallel()
	c, own := leasing(t, fileUser, eitherNode)
	old := c.S.SystemInstances("default")
	c.Fenced("n1")
	cmd := state.TakeOver{System: "default", Service: "db", Container: "sqlite-database", Node: "id-n1", Epoch: 2, Snapshot: 1}
	if res := c.Apply(cmd)[0]; res.Code != state.ErrGate {
		t.Fatalf("without a person: %+v", res)
	}
	cmd.Forced, own.Leased = true, true
	c.Must(cmd)
	c.Decide()
	if c.Settle(); c.Where() != "app@n2 db@n2" {
		t.Error(c.Where())
	}
	for _, r := range old {
		if reconcile.MayRun(c.S, r.InstanceSpec, own) {
			t.Errorf("%s may go on where it was", r.Service)
		}
	}
}

// bootOrder returns the services that n1 starts without a quorum, in order.
func bootOrder(s *state.State, permits reconcile.Permits) (services []string) {
	own := reconcile.Own{Permits: permits, Processes: map[string]reconcile.Process{}}
	for range 3 {
		steps, _ := reconcile.NextOffline(reconcile.AsServed(s, "id-n1", own), "id-n1", own, modeltest.Epoch)
		for _, st := range slices.Backward(steps) {
			own.Processes[st.Instance] = reconcile.Process{Running: true}
			services = append(services, s.Instances.At(st.Instance).Service)
		}
	}
	return services
}

func TestBootWithoutQuorum(t *testing.T) {
	t.Parallel()
	if c, own := leasing(t, stateful(scheduled), eitherNode); len(bootOrder(c.S, own.Permits)) > 0 {
		t.Error("a state that may be taken over starts without a lease")
	}
	c, own := leasing(t, fileUser, eitherNode)
	journal := c.S
	lost, _ := state.Apply(journal, journal.Index+1, []state.Command{state.MarkDown{ID: "id-n1", Epoch: 1}})
	for _, s := range []*state.State{journal, lost} {
		if got := bootOrder(s, own.Permits); !slices.Equal(got, []string{"db", "app"}) {
			t.Errorf("at entry %d it starts %v", s.Index, got)
		}
	}
	for _, key := range reconcile.Marks(c.S, reconcile.Step{Kind: reconcile.StepSave, Instance: c.Instance("db").Key}) {
		own.Permits[key] = reconcile.Permit{Term: state.Unlimited, Mark: journal.Index + 1}
	}
	if got := bootOrder(journal, own.Permits); len(got) > 0 {
		t.Errorf("after the state was given away, an older journal starts %v", got)
	}
}
