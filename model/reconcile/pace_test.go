package reconcile_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// crowd is a cluster of three nodes whose systems all run on n1, with one leader.
type crowd struct {
	*modeltest.Cluster
	t        *testing.T
	memory   reconcile.Memory
	measured plan.MemoryUse
	now      time.Time
}

func newCrowd(t *testing.T, systems int, model string) *crowd {
	c := &crowd{Cluster: modeltest.NewCluster(t, 3), t: t, now: modeltest.Epoch}
	c.Announce(state.AttrMemory, fmt.Sprint(1<<30), "n2", "n3")
	c.Announce(state.AttrMemory, fmt.Sprint(8<<30), "n1")
	c.Drain("n2", true)
	c.Drain("n3", true)
	for i := range systems {
		c.DeploySystem(fmt.Sprint("p", i), model)
	}
	c.runUntilQuiet(func() {})
	c.Drain("n2", false)
	c.Drain("n3", false)
	return c
}

// decide returns how many adaptations the leader begins, and when it wants to be asked again.
func (c *crowd) decide() (begun int, wake time.Time) {
	for {
		view := c.View(time.Minute)
		view.Memory = c.measured
		var cmds []state.Command
		if cmds, c.memory, wake = reconcile.Decide(c.S, view, c.memory, c.now); len(cmds) == 0 {
			return begun, wake
		}
		for _, cmd := range cmds {
			if _, ok := cmd.(state.Begin); ok {
				begun++
			}
		}
		c.Must(cmds...)
	}
}

// runUntilQuiet lets the nodes take their steps in no time, and calls check after each of them.
func (c *crowd) runUntilQuiet(check func()) {
	for range 200 {
		c.decide()
		if c.S.Unsettled.Len() == 0 {
			return
		}
		for _, r := range c.S.Instances.All() {
			c.Advance(r)
			check()
		}
	}
	c.t.Fatal("the systems do not settle")
}

func instancesByNode(s *state.State) map[string]int {
	count := map[string]int{}
	for _, r := range s.Instances.All() {
		if !r.Obsolete {
			count[s.NodeName(r.Node)]++
		}
	}
	return count
}

func (c *crowd) expect(want map[string]int) {
	c.t.Helper()
	if got := instancesByNode(c.S); !maps.Equal(got, want) {
		c.t.Errorf("the nodes have %v instances, want %v", got, want)
	}
}

func TestDrainMovesAFewSystemsAtATime(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 40, modeltest.Service("db", "state {}")+modeltest.Service("web", "depends_on = [\"db\"]\n"))
	c.Drain("n1", true)
	predicted := c.S
	for name, sys := range c.S.Systems.All() {
		in, _ := c.S.Intent(name, sys.Intent)
		p, _ := plan.MemoryUse(nil).Repair(config.ParseKnown, predicted, in, nil)
		predicted = plan.WithAdaptation(predicted, in, p)
	}
	mostDown := 0
	c.runUntilQuiet(func() {
		serving := 0
		for _, r := range c.S.Instances.All() {
			if r.Service == "db" && r.Phase == state.Active {
				serving++
			}
		}
		mostDown = max(mostDown, 40-serving)
	})
	if mostDown != reconcile.SystemsAtOnce {
		t.Errorf("%d systems were down at one time", mostDown)
	}
	c.expect(map[string]int{"n2": 40, "n3": 40})
	for key, r := range c.S.Instances.All() {
		if !predicted.Instances.Has(key) {
			t.Errorf("the preview did not have %s/%s on %s", r.System, r.Service, r.Node)
		}
	}
}

func TestStuckMovesDoNotHoldUpADrain(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 10, modeltest.Service("db", "state {}"))
	c.Drain("n1", true)
	begun, wake := c.decide()
	if begun != reconcile.SystemsAtOnce || wake.After(c.now.Add(reconcile.MovePatience)) || wake.IsZero() {
		t.Fatalf("%d moves begin, and the leader wakes at %v", begun, wake)
	}
	c.now = c.now.Add(reconcile.MovePatience)
	if begun, _ := c.decide(); begun != reconcile.SystemsAtOnce {
		t.Errorf("%d further moves begin", begun)
	}
}

func TestUndoneDrainLeavesTheWaitingSystems(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 10, modeltest.Service("web", ""))
	c.Drain("n1", true)
	c.decide()
	c.Drain("n1", false)
	c.runUntilQuiet(func() {})
	if left := instancesByNode(c.S)["n1"]; left != 10-reconcile.SystemsAtOnce {
		t.Errorf("%d systems are left on n1", left)
	}
}

// Systems that are down wait for nothing, even if their node dies during its drain.
func TestDeathSpreadsAllSystemsAtOnce(t *testing.T) {
	t.Parallel()
	for _, drained := range []bool{false, true} {
		c := newCrowd(t, 40, modeltest.Service("web", ""))
		c.Drain("n1", drained)
		c.decide()
		c.Fenced("n1")
		c.decide()
		c.expect(map[string]int{"n2": 20, "n3": 20})
	}
}

func TestSystemsOfADeadNodeDoNotReserveTheSameMemory(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 10, modeltest.Service("web", `resources { memory = "300MiB" }`))
	c.Fenced("n1")
	c.decide()
	if got := instancesByNode(c.S); got["n2"] != 3 || got["n3"] != 3 {
		t.Errorf("nodes with room for three have %v", got)
	}
}

// The measurement is from before the drain, so the leader must add what it has moved in earlier turns.
func TestDrainFillsNoNodeBeyondItsFreeMemory(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 12, modeltest.Service("web", ""))
	uses := map[plan.ServiceID]int64{}
	for name := range c.S.Systems.All() {
		uses[plan.ServiceID{System: name, Service: "web"}] = 100
	}
	c.measured = plan.MemoryUse{"id-n1": {Services: uses}, "id-n2": {Free: 350}, "id-n3": {Free: 1000}}
	c.Drain("n1", true)
	c.runUntilQuiet(func() {})
	c.expect(map[string]int{"n2": 3, "n3": 9})
}

func TestFailedMoveTriesOtherNodesAndCanBeUndone(t *testing.T) {
	t.Parallel()
	for _, refusing := range []int{1, 2} {
		c := newCrowd(t, 0, "")
		db := modeltest.Service("db", "state {}")
		c.Upgrade()
		c.Run(db + modeltest.Pin(`db = ["n1"]`))
		c.Run(db)
		target := func() state.Instance {
			r, _ := query.WantedInstance(c.S, "default", "db")
			return c.S.Instances.At(r.Key)
		}
		c.Drain("n1", true)
		c.decide()
		tried := map[string]bool{}
		for range refusing {
			r := target()
			tried[c.S.NodeName(r.Node)] = true
			c.Must(state.Reports{Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Failed, Claim: r.Claim, Reason: "no space"}}})
			c.decide()
		}
		if begun, _ := c.decide(); len(tried) != refusing || begun != 0 {
			t.Fatalf("%d nodes refuse: %v were tried, and %d more moves begin", refusing, tried, begun)
		}
		c.Drain("n1", refusing == 1)
		c.runUntilQuiet(func() {})
		node := c.S.NodeName(target().Node)
		if target().Phase != state.Active || tried[node] || (node == "n1") != (refusing == 2) {
			t.Errorf("%v refuse, and db is %s on %s", tried, target().Phase, node)
		}
	}
}
