package reconcile_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// threeServices is versions with db on n2, and the others on n1.
func threeServices(db, web, other string) string {
	return versions(db, web, other) + modeltest.Pin(`db = ["n2"], web = ["n1"], other = ["n1"]`)
}

func beginRestart(t *testing.T, c *modeltest.Cluster, service, by string) {
	t.Helper()
	in := c.Intent(c.S.Systems.At("default").Intent)
	p, diags := plan.Restarting(config.ParseKnown, c.S, in, plan.Restart{Services: []string{service}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(p.Commands(diff.Draft{ID: fmt.Sprint("restart", c.Index), Kind: state.KindRestart, Intent: in.Number, By: by, At: modeltest.Epoch})...)
}

// advanceAll takes every step that the live nodes can take, and lets the leader decide.
func advanceAll(c *modeltest.Cluster) {
	for range 30 {
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	c.Decide()
}

func expectWaiting(t *testing.T, c *modeltest.Cluster, when string, want ...string) {
	t.Helper()
	got := slices.DeleteFunc([]string{state.KindDeploy, state.KindUndeploy, state.KindRestart, state.KindRollback}, func(kind string) bool {
		_, waits := state.RunningChange(c.S, "default", kind)
		return !waits
	})
	if !slices.Equal(got, want) {
		t.Errorf("%s, these kinds of change wait: %v, want %v", when, got, want)
	}
}

func TestWhichChangesWait(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(threeServices("1", "1", "1"))
	expectWaiting(t, c, "after a deployment")
	c.Deploy(threeServices("1", "2", "1"))
	expectWaiting(t, c, "during a deployment", state.KindDeploy, state.KindUndeploy, state.KindRestart)
	c.Settle()
	beginRestart(t, c, "other", state.ByCluster)
	expectWaiting(t, c, "during an automatic restart")
	c.Settle()
	beginRestart(t, c, "other", "ann")
	expectWaiting(t, c, "during a restart", state.KindDeploy, state.KindUndeploy)
	c.Fail("other")
	c.Decide()
	expectWaiting(t, c, "after the restart has failed")
}

func TestDeploymentStaysSuccessfulWhenReplacedDuringRestart(t *testing.T) {
	t.Parallel()
	for _, upgradesFirst := range []bool{true, false} {
		c := modeltest.NewCluster(t, 2)
		if upgradesFirst {
			c.Upgrade()
		}
		c.Run(threeServices("1", "1", "1"))
		beginRestart(t, c, "web", "ann")
		c.Run(threeServices("1", "2", "1"))
		c.Upgrade()
		if back := c.Intent(c.S.RollbackIntent("default")); back.Number != 1 || back.Outcome != state.Settled {
			t.Errorf("upgraded first: %t: a rollback goes to intent %d, which is %s", upgradesFirst, back.Number, back.Outcome)
		}
	}
}

func TestGenerationThatSettledBeforeTheUpgradeStaysSettled(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(threeServices("1", "1", "1"))
	c.Upgrade()
	beginRestart(t, c, "web", "ann")
	if g, _ := c.S.Generation("default", 1); g.Outcome != state.Settled {
		t.Errorf("the outcome is %q", g.Outcome)
	}
}

func TestDeploymentsWithADeadNode(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(threeServices("1", "1", "1"))
	c.Down("n2")
	deploy := func(what, model string, want state.Outcome, awaited ...string) {
		t.Helper()
		c.Deploy(model)
		advanceAll(c)
		in, nodes := c.Intent(c.S.Systems.At("default").Intent), state.AwaitedNodes(c.S, "default")
		if in.Outcome != want || want == state.Running && !slices.Equal(nodes, awaited) {
			t.Errorf("a change of %s is %s and awaits %v, want %s and %v", what, in.Outcome, nodes, want, awaited)
		}
		expectWaiting(t, c, "after a change of "+what)
	}
	deploy("another service", threeServices("1", "1", "2"), state.Settled)
	deploy("that service again", threeServices("1", "1", "3"), state.Settled)
	if back := c.S.RollbackIntent("default"); back != 2 {
		t.Errorf("a rollback would go to intent %d", back)
	}
	for range 2 {
		beginRestart(t, c, "other", "ann")
		advanceAll(c)
	}
	for _, number := range []uint64{3, 4, 5} {
		if g, _ := c.S.Generation("default", number); g.Outcome != state.Settled {
			t.Errorf("generation %d, a %s, has the outcome %q", number, g.Kind, g.Outcome)
		}
	}
	deploy("a service that needs the dead node", threeServices("1", "2", "3"), state.Running, "n2")
	deploy("another service, while that one waits", threeServices("1", "2", "4"), state.Settled)
	deploy("the service on the dead node", threeServices("2", "2", "4"), state.Running, "n2")
	c.Up("n2")
	expectWaiting(t, c, "when the node is back", state.KindDeploy, state.KindUndeploy, state.KindRestart)
	c.Settle()
}

func TestAdaptationOnADeadNodeDelaysNoDeployment(t *testing.T) {
	t.Parallel()
	for model, want := range map[string]state.Outcome{threeServices("1", "1", "2"): state.Settled, threeServices("2", "1", "2"): state.Running} {
		c := modeltest.NewCluster(t, 2)
		c.Upgrade()
		c.Run(threeServices("1", "1", "1"))
		c.Down("n2")
		c.Deploy(model)
		p, diags := plan.Restarting(config.ParseKnown, c.S, c.Intent(2), plan.Restart{Services: []string{"db"}})
		if diags.HasErrors() || p.Empty() {
			t.Fatal("db is not replaced: ", diags)
		}
		c.Must(p.Commands(diff.Draft{ID: "adapt", Kind: state.KindAdapt, Intent: 2, By: state.ByCluster})...)
		if advanceAll(c); c.Intent(2).Outcome != want {
			t.Errorf("the outcome is %s, want %s, of\n%s", c.Intent(2).Outcome, want, model)
		}
	}
}

func TestWaitingDeploymentsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	var q reconcile.Queue
	now := modeltest.Epoch
	ask := func(ticket string, waited time.Duration, isBusy bool) string {
		q = q.With(reconcile.Waiter{Ticket: ticket, Since: now.Add(-waited)}, isBusy, now)
		first, _ := q.Ahead(ticket, now)
		return first.Ticket
	}
	if ask("reader", 0, false); len(q) != 0 {
		t.Errorf("a deployment that need not wait takes a place: %v", q)
	}
	ask("second", 0, true)
	now = now.Add(time.Second)
	ask("third", 0, true)
	if third, second := ask("third", 0, false), ask("second", time.Second, false); third != "second" || second != "" {
		t.Errorf("the third waits for %q, and the second for %q", third, second)
	}
	now = now.Add(20 * time.Second)
	if first := ask("third", 20*time.Second, false); first != "second" {
		t.Errorf("while the second plans again, the third waits for %q", first)
	}
	q = nil // a new leader hears from the later one first
	ask("third", 20*time.Second, true)
	ask("second", 21*time.Second, true)
	if first := ask("third", 20*time.Second, false); first != "second" {
		t.Errorf("with a new leader, the third waits for %q", first)
	}
	now = now.Add(5 * time.Second)
	if first := ask("third", 25*time.Second, false); first != "" {
		t.Errorf("after the second was interrupted, the third waits for %q", first)
	}
}

func TestDeploymentsWaitForADeletion(t *testing.T) {
	t.Parallel()
	now, deletion := modeltest.Epoch, reconcile.Deletion{ID: "down", System: "default"}
	all := reconcile.Deletions{}.With(deletion, now)
	expect := func(when string, want ...string) {
		t.Helper()
		kinds := []string{state.KindDeploy, state.KindRollback, state.KindRestart}
		if got := slices.DeleteFunc(kinds, func(kind string) bool { return !all.HoldUp("default", kind, now) }); !slices.Equal(got, want) {
			t.Errorf("%s: %v wait for the deletion, want %v", when, got, want)
		}
	}
	expect("during the deletion", state.KindDeploy, state.KindRollback)
	now = now.Add(time.Minute)
	expect("after the death of its node")
	all = all.With(deletion, now).With(reconcile.Deletion{ID: "gc", System: "default"}, now).With(reconcile.Deletion{ID: "other", System: "other"}, now)
	all = all.With(reconcile.Deletion{ID: "down", Ended: true}, now)
	expect("after one of two has ended", state.KindDeploy, state.KindRollback)
	all = all.With(reconcile.Deletion{ID: "gc", Ended: true}, now)
	expect("after both have ended")
}
