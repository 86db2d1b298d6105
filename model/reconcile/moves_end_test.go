package reconcile_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// advanceUntil advances all instances, one step at a time, until db has a phase.
func advanceUntil(t *testing.T, c *modeltest.Cluster, phase state.Phase) {
	t.Helper()
	for step := 0; c.Instance("db").Phase != phase; step++ {
		if step == 200 {
			t.Fatalf("db stays %s: %s", c.Instance("db").Phase, c.Where())
		}
		all := c.S.SystemInstances("default")
		c.Advance(all[step%len(all)])
	}
}

func TestFailedMoveGoesOnAndThenBack(t *testing.T) {
	t.Parallel()
	for _, more := range []string{"", "state {}"} {
		for _, failsIn := range []state.Phase{state.Planned, state.Starting, state.Active} {
			c := modeltest.NewCluster(t, 3)
			c.Run(modeltest.Service("db", more))
			home := c.Instance("db").Node
			c.Drain(c.S.NodeName(home), true)
			tried := map[string]bool{home: true}
			for c.Decide(); c.S.Nodes.At(home).Draining; c.Decide() {
				at := c.Instance("db").Node
				if tried[at] {
					t.Fatalf("%q, %s: db is on %s again", more, failsIn, at)
				}
				tried[at] = true
				if advanceUntil(t, c, failsIn); plan.MayLeave(config.ParseKnown, c.S, home) == "" || !state.HasUnfinishedMoveFrom(c.S, home) {
					t.Errorf("%q: the move has ended while db is %s on %s", more, failsIn, at)
				}
				c.Fail("db")
			}
			c.Settle()
			r, why := c.Instance("db"), c.S.Nodes.At(home).DrainFailure.Reason
			if len(tried) != 3 || r.Node != home || r.Move.From != "" || r.Managed && c.S.Custody.At(dbCustody).Node != home || !strings.HasSuffix(why, ": it broke") {
				t.Errorf("%q, %s: %s after %v, because %q", more, failsIn, c.Where(), tried, why)
			}
		}
	}
}

func TestDrainIsUndoneIfTheOnlyOtherNodeDies(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("db", ""))
	home := c.Instance("db").Node
	c.Drain(c.S.NodeName(home), true)
	c.Decide()
	c.Down(c.S.NodeName(c.Instance("db").Node))
	c.Decide()
	if c.Settle(); c.Instance("db").Node != home || c.S.Nodes.At(home).Draining {
		t.Errorf("%s, drained: %t", c.Where(), c.S.Nodes.At(home).Draining)
	}
}

// sourceOfFiles says where db gets its state directory from: a node, "nothing", or "its own".
func sourceOfFiles(c *modeltest.Cluster) string {
	switch all := plan.Arrivals(c.S, c.Instance("db").InstanceSpec); {
	case len(all) == 0:
		return "its own"
	case all[0].HasSource(c.S):
		return c.S.NodeName(all[0].From.Node)
	}
	return "nothing"
}

func TestOwnFilesFollowTheService(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	on := func(more, nodes string) string { return modeltest.Service("db", more) + modeltest.Pin("db = "+nodes) }
	expect := func(when, want string) {
		t.Helper()
		if got := sourceOfFiles(c); got != want {
			t.Fatalf("%s, db gets the files of %s, want %s", when, got, want)
		}
	}
	c.Run(on("", `["n1"]`))
	c.Deploy(on("", `["n2"]`))
	expect("in a move", "n1")
	c.Deploy(on("", `["n3"]`))
	expect("before it has run on n2", "n1")
	advanceUntil(t, c, state.Starting)
	c.Fail("db")
	c.Decide()
	expect("in the rollback", "its own")
	c.Settle()

	c.Drain("n1", true)
	c.Decide()
	c.Settle()
	c.Deploy(on("", `["n2"]`))
	expect("after it has waited for a node", "n1")
	c.Settle()
	c.Drain("n1", false)
	c.Run(on("", `["n1", "n2"]`))
	c.Fenced("n2")
	c.Decide()
	expect("in a failover to a former node", "nothing")
	c.Settle()

	c.Up("n2")
	c.Deploy(on("state {}", `["n2"]`))
	expect("when it gets a state block", "n1")
	c.Settle()
	c.Deploy(on("state {}", `["n3"]`))
	expect("when a snapshot moves them", "its own")
}

func TestFilesThatBelongToANodeStay(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("db", "state { managed = false }") + modeltest.Pin(`db = ["n1"]`))
	c.Deploy(modeltest.Service("db", "state { managed = false }") + modeltest.Pin(`db = ["n2"]`))
	if got := sourceOfFiles(c); got != "its own" {
		t.Errorf("db gets the files of %s", got)
	}
}

func TestOnlyAServiceWithFilesStopsBeforeItMoves(t *testing.T) {
	t.Parallel()
	for _, hasFiles := range []bool{false, true} {
		c := modeltest.NewCluster(t, 2)
		c.Run(modeltest.Service("db", "") + modeltest.Pin(`db = ["n1"]`))
		c.Deploy(modeltest.Service("db", "") + modeltest.Pin(`db = ["n2"]`))
		r := c.Instance("db")
		c.Must(state.Reports{Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Prepared, AwaitsOwnFiles: hasFiles}}})
		start, stop := state.CanStart(c.S, c.InstanceOn("n2")), state.CanStop(c.S, c.InstanceOn("n1"))
		if (start != "") != hasFiles || (stop == "") != hasFiles || c.S.AwaitsFilesFrom("id-n1") != hasFiles {
			t.Errorf("with files: %t, the start waits for %q, and the stop for %q", hasFiles, start, stop)
		}
		if c.Settle(); c.S.AwaitsFilesFrom("id-n1") {
			t.Error("n1 is still needed")
		}
	}
}

func TestMovedServerThatExitsWithZeroHasFailed(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("db", "state {}\n"+modeltest.Port))
	c.Drain(c.S.NodeName(c.Instance("db").Node), true)
	c.Decide()
	advanceUntil(t, c, state.Active)
	r := c.Instance("db")
	own := reconcile.Own{Leased: true, Processes: map[string]reconcile.Process{r.Key: {Claim: r.Claim, Done: true, Exited: true}},
		Failures: map[string]reconcile.Failure{r.Key: {Claim: r.Claim, First: r.First, Attempts: 1, Completed: true}}}
	if steps, _ := reconcile.Next(c.S, r.Node, own, modeltest.Epoch); len(steps) != 1 || steps[0].Kind != reconcile.StepGiveUp {
		t.Errorf("the node takes the steps %+v", steps)
	}
}

// A record that the files are arriving would have them replaced at the next restart.
func TestInstanceThatServedThroughAFailedMoveKeepsItsFiles(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("db", ""))
	old := c.Instance("db")
	c.Drain(c.S.NodeName(old.Node), true)
	c.Decide()
	advanceUntil(t, c, state.Active)
	c.Fail("db")
	if c.Decide(); c.Instance("db").Key != old.Key || sourceOfFiles(c) != "its own" {
		t.Errorf("%s, with the files of %s", c.Where(), sourceOfFiles(c))
	}
}

func TestContainerThatNamesItsNodeKeepsItsLayerInAMove(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	for _, n := range c.S.Nodes.All() {
		c.Must(state.UpdateNode{ID: n.ID, Attributes: map[string]string{state.AttrRuntime: "runc"}, Host: n.Host, StateMax: n.StateMax})
	}
	c.Image = "image"
	on := func(node, version string) string {
		return "service \"db\" {\n type = \"process\"\n image = \"db\"\n isolation = \"container\"\n run { env = { AT = self.host, V = " + version + " } }\n}\n" + modeltest.Pin(`db = ["`+node+`"]`)
	}
	takesLayer := func(text string) bool {
		c.Deploy(text)
		defer c.Settle()
		return plan.Arrivals(c.S, c.Instance("db").InstanceSpec)[0].IsContinued
	}
	c.Run(on("n1", "1"))
	if moved, changed := takesLayer(on("n2", "1")), takesLayer(on("n3", "2")); !moved || changed {
		t.Errorf("the layer moves with a new pin: %t, and with a new setting: %t", moved, changed)
	}
}
