package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// runningOnce returns a cluster in which the service mail runs with a restart policy, and the name of its node.
func runningOnce(t *testing.T, policy string) (c *modeltest.Cluster, node string) {
	c = modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Run(fmt.Sprintf("service \"mail\" {\n type = \"process\"\n run {\n command = [\"mail\"]\n restart = %q\n}\n}", policy))
	return c, c.S.NodeName(c.Instance("mail").Node)
}

// decideAfter lets the leader decide when the nodes that are down have been so for some time.
func decideAfter(c *modeltest.Cluster, down time.Duration) {
	for range 5 {
		cmds, _, _ := reconcile.Decide(c.S, c.View(down), reconcile.Memory{}, modeltest.Epoch)
		c.Must(cmds...)
	}
}

func TestWorkThatRunsOnceDoesNotFailOver(t *testing.T) {
	t.Parallel()
	for policy, runsAgain := range map[string]bool{"no": false, "on-failure": true} {
		c, node := runningOnce(t, policy)
		c.Down(node)
		if decideAfter(c, time.Second); (c.S.NodeName(c.Instance("mail").Node) != node) != runsAgain {
			t.Errorf("%s: a moment after its node was marked down: %s", policy, c.Where())
		}
		decideAfter(c, time.Minute)
		c.Settle()
		if r := c.Instance("mail"); c.S.NodeName(r.Node) == node || (r.Exit == nil) != runsAgain || !runsAgain && r.Exit.Code != state.ExitUnknown {
			t.Errorf("%s: after the failover: %s, exit %+v", policy, c.Where(), r.Exit)
		}
		in := c.Intent(c.S.Systems.At("default").Intent)
		p, diags := plan.Halting(config.ParseKnown, c.S, in, []string{"mail"}, false)
		if startsAgain := slices.ContainsFunc(p.Added, func(r state.InstanceSpec) bool { return r.Exit == nil }); diags.HasErrors() || startsAgain == runsAgain {
			t.Errorf("%s: start: %+v %v", policy, p.Changes, diags)
		}
	}
}

func TestWorkThatRunsOnceIsNotStartedWhenItsNodeIsBack(t *testing.T) {
	t.Parallel()
	c, node := runningOnce(t, "no")
	begun := c.Instance("mail").Begun
	c.Down(node)
	r := c.Instance("mail")
	if steps, _ := reconcile.NextOffline(reconcile.AsServed(c.S, r.Node, reconcile.Own{}), r.Node, reconcile.Own{}, modeltest.Epoch); len(steps) > 0 {
		t.Errorf("without a quorum: %+v", steps)
	}
	c.Up(node)
	if c.Settle(); begun == 0 || c.Instance("mail").Begun != begun {
		t.Errorf("the start at %d is now recorded as %d", begun, c.Instance("mail").Begun)
	}
}

func TestDrainSaysThatWorkStartsAgain(t *testing.T) {
	t.Parallel()
	c, node := runningOnce(t, "no")
	old := c.Instance("mail")
	c.Drain(node, true)
	p, _ := plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.Intent(1), nil)
	if !strings.Contains(strings.Join(p.Warnings, "\n"), "mail is still running, and starts again") || p.Added[0].Exit != nil {
		t.Fatalf("the plan: %q, %+v", p.Warnings, p.Added)
	}
	c.Must(p.Commands(diff.Draft{ID: "drain", Kind: state.KindAdapt, Intent: 1})...)
	for range 5 {
		c.Advance(c.Instance("mail"))
	}
	if now := c.Instance("mail"); now.Phase.Alive() || !c.S.Instances.At(old.Key).Phase.Alive() {
		t.Errorf("before the old instance has stopped, the new one is %s", now.Phase)
	}
	c.Settle()
}

func TestFailedWorkIsNotRetried(t *testing.T) {
	t.Parallel()
	c, _ := runningOnce(t, "no")
	c.Fail("mail")
	var memory reconcile.Memory
	for hour := range time.Duration(3) {
		var cmds []state.Command
		cmds, memory, _ = reconcile.Decide(c.S, c.View(0), memory, modeltest.Epoch.Add(hour*time.Hour))
		c.Must(cmds...)
	}
	if r := c.Instance("mail"); r.Phase != state.Failed && r.Exit == nil {
		t.Errorf("it is %s again", r.Phase)
	}
}
