package view_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/view"
)

const mirrored = "mirror = true\n"

// newMirrorCluster returns a cluster whose first nodes have DRBD.
func newMirrorCluster(t *testing.T, nodes, equipped int) costCluster {
	c := newCostCluster(t, nodes)
	for i := range nodes {
		modules := types.Names()
		if i < equipped {
			modules = append(modules, types.Mirror)
		}
		c.Announce(state.AttrModules, strings.Join(modules, ","), fmt.Sprint("n", i+1))
	}
	return c
}

// runMirrored deploys a model, and returns the names of the mirror's nodes. The replica is not in sync.
func (c costCluster) runMirrored(model string) (primary, replica string) {
	c.Run(model)
	c.Decide()
	all := c.S.Replication.At(modeltest.Mirror)
	return c.S.NodeName(all.Primary), c.S.NodeName(all.Replicas[0].Node)
}

func TestCostOfAPlannedMirror(t *testing.T) {
	t.Parallel()
	site := modeltest.Mirrored(mirrored)
	for name, x := range map[string]struct {
		nodes, equipped int
		model, want     string
		disagreements   int
	}{
		"mirrored":      {3, 3, site, "db and web are down for about 15s; no data is lost|No remedy", 0},
		"with copies":   {3, 3, modeltest.Mirrored(mirrored + hourlyCopies), "about 15s; no data is lost|No remedy", 0},
		"slow":          {3, 3, modeltest.Mirrored(mirrored + `take_over = "1m"`), "about 1m", 0},
		"never":         {3, 3, modeltest.Mirrored(mirrored + `take_over = "never"`), `by hand; no data is lost|"never" for db.`, 0},
		"strict":        {3, 3, notesWith(mirrored + "strict = true"), "until a new replica|No remedy", 0},
		"strict pair":   {3, 2, notesWith(mirrored + "strict = true"), "until the node is back; no data", 0},
		"one voter":     {2, 2, site, "until the node is back; no data is lost|three managers", 0},
		"and a server":  {3, 3, notesWith(mirrored+hourlyCopies) + modeltest.CarriedDatabase("replicas = 1"), "about 15s; no data is lost", 0},
		"and snapshots": {3, 3, site + notesWith(hourlyCopies), "notes is down for about 2m; notes loses", 1},
		"proposed":      {3, 3, modeltest.Mirrored(""), "only copy|state block of db and web: mirror = true", 0},
		"after copies":  {3, 3, notesWith("copies = 2\nevery = \"1m\""), "mirror = true", 0},
		"no partner":    {3, 1, notesWith(""), "copies = 2", 0},
		"no quorum":     {2, 2, notesWith(""), "copies = 2", 0},
		"not if pinned": {3, 3, notesWith("") + modeltest.Pin(`notes = ["n1"]`), "copies = 2", 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newMirrorCluster(t, x.nodes, x.equipped)
			stakes := c.planned(x.model)
			c.says(stakes.CostOfAny(), strings.Split(x.want, "|")...)
			if got := stakes.Disagreements(state.Source{Files: map[string][]byte{api.ComposeModelFile: nil}}); len(got) != x.disagreements {
				t.Errorf("disagreements: %q", got)
			}
		})
	}
}

func TestMirrorOnItsWayIntoSync(t *testing.T) {
	t.Parallel()
	c := newMirrorCluster(t, 3, 3)
	primary, replica := c.runMirrored(modeltest.Mirrored(mirrored))
	c.says(c.present(0).CostOfAny(), "only copy of db and web is", "until the mirror is in sync")
	seen := map[string]agent.Observation{c.Instance(state.MirrorService).Key: {Running: true,
		Mirror: &health.Mirror{Size: 4 << 30}, Lags: &health.Lags{"id-" + replica: {Streaming: true, Bytes: 1 << 30}}}}
	if got := view.Status(c.S, "default", seen).Replicas[0]; !strings.HasPrefix(got.Reason, "75% copied, 1") || got.Condition != api.ConditionDeploying {
		t.Errorf("%+v", got)
	}

	c.SyncOf(modeltest.Mirror, replica)
	c.says(c.present(0).CostOf("id-"+primary), "about 15s; no data is lost")
	c.says(c.present(0).CostOf("id-"+replica), "for seconds; no data is lost")
	c.says(c.present(0).CostOf("id-"+primary, "id-"+replica), "only copy of db and web is")
}

func TestPlansNameTheMirror(t *testing.T) {
	t.Parallel()
	c := newMirrorCluster(t, 3, 3)
	names := func(policy string, parts ...string) {
		t.Helper()
		got := fmt.Sprint(c.Plan(notesWith(policy)).Changes)
		if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(got, part) }) {
			t.Errorf("%s lacks some of %q", got, parts)
		}
	}
	c.Run(notesWith(""))
	names(mirrored, "each write on a second node", "mirror changed from false to true", "take_over changed from never to 10s")
	c = newMirrorCluster(t, 3, 3)
	c.runMirrored(notesWith(mirrored))
	names(mirrored+"strict = true", "strict: writes wait")
	names("", "no longer kept on a second node", "mirror changed from true to false")
}

func TestMirrorKeepsRoomForItsPrograms(t *testing.T) {
	t.Parallel()
	const needs = "resources { slots = 2 }\n"
	model := modeltest.Service("notes", needs+"state {\n"+mirrored+"}")
	c := newMirrorCluster(t, 3, 3)
	c.Announce("slots", "1", "n2", "n3")
	if _, diags := c.Compose(model); !diags.HasErrors() {
		t.Error("a mirror is planned on a node that cannot run its program")
	}
	c.Announce("slots", "3", "n3")
	primary, replica := c.runMirrored(model)
	c.SyncOf(modeltest.Mirror, replica)
	if _, diags := c.Compose(model + modeltest.Service("other", needs)); !diags.HasErrors() {
		t.Error("another service takes the room of the replica")
	}

	c.Down(primary)
	then := plan.WithTakeOvers(c.S, modeltest.Epoch)
	memory := plan.MemoryUse{"id-" + primary: {Services: map[plan.ServiceID]int64{{System: "default", Service: "notes"}: 1 << 30}}, "id-" + replica: {Free: 1 << 20}}
	p, _ := memory.Repair(config.ParseKnown, then, c.Intent(1), nil)
	if got := fmt.Sprint(memory.Warnings(then, p)); !strings.Contains(got, replica+" would run short of memory") {
		t.Errorf("%s for %+v", got, p.Changes)
	}
}

func TestStrictMirrorKeepsItsLastPartner(t *testing.T) {
	t.Parallel()
	c := newMirrorCluster(t, 3, 2)
	_, replica := c.runMirrored(notesWith(mirrored + "strict = true"))
	c.SyncOf(modeltest.Mirror, replica)
	c.Drain(replica, true)
	if why := plan.MayLeave(config.ParseKnown, c.S, "id-"+replica); !strings.Contains(why, "the mirror is strict") {
		t.Errorf("%q", why)
	}
}
