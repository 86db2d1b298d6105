package reconcile_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func adapt(c *modeltest.Cluster) {
	for range 3 {
		c.Decide()
		c.Settle()
	}
}

func wantAllOn(t *testing.T, c *modeltest.Cluster, node, carrier string) {
	t.Helper()
	for _, service := range []string{"db", "web"} {
		r := c.Instance(service)
		if held := c.S.Custody.At(r.CustodyKey()); c.S.NodeName(r.Node) != node || r.Phase != state.Active || !held.IsWith(r.InstanceSpec) || held.Carrier != carrier {
			t.Fatalf("%s is %s on %s, with %+v; want it on %s in %q", service, r.Phase, c.S.NodeName(r.Node), held, node, carrier)
		}
	}
}

func TestMirroredStatesFailOverWithoutASnapshot(t *testing.T) {
	t.Parallel()
	c, primary, replica := modeltest.NewMirrored(t, "")
	wantAllOn(t, c, primary, modeltest.Mirror)
	lineage := c.S.Replication.At(modeltest.Mirror).Lineage()
	if lost := c.S.AllCopies("").LostWithout(state.On("id-" + primary)); len(lost) > 0 {
		t.Fatalf("lost with the primary: %+v", lost)
	}

	c.Fenced(primary)
	promote, _, due := reconcile.Promotion(c.S, modeltest.Mirror, "id-"+replica)
	if !due {
		t.Fatal(state.CanPromote(c.S, promote))
	}
	c.Must(promote)
	adapt(c)

	wantAllOn(t, c, replica, modeltest.Mirror)
	all := c.S.Replication.At(modeltest.Mirror)
	if c.S.Snapshots.Len()+c.S.Losses.Len() > 0 || all.Lineage() != lineage || len(all.Replicas) != 1 {
		t.Fatalf("%d snapshots, %d losses, %+v", c.S.Snapshots.Len(), c.S.Losses.Len(), all)
	}
}

func TestDrainOfAMirrorIsASwitchover(t *testing.T) {
	t.Parallel()
	c, primary, replica := modeltest.NewMirrored(t, "")
	c.Drain(primary, true)
	adapt(c)
	wantAllOn(t, c, replica, modeltest.Mirror)
	if nodes := c.S.Replication.At(modeltest.Mirror).Nodes(); c.S.Snapshots.Len() > 0 || len(nodes) != 1 || nodes[0] == "id-"+primary {
		t.Fatalf("%d snapshots, replicas %v", c.S.Snapshots.Len(), nodes)
	}
}

func TestMirrorComesAndGoesWhereTheDataAre(t *testing.T) {
	t.Parallel()
	c, primary, _ := modeltest.NewMirrored(t, "")
	c.Unchanged(modeltest.Mirrored("mirror = true\n"))
	c.Run(modeltest.Mirrored(""))
	wantAllOn(t, c, primary, "")
	if !reconcile.IsMirrorSpent(c.S, modeltest.Mirror) {
		t.Fatal("the disk is still needed")
	}
	c.Must(state.GiveUpState{System: "default", Service: state.MirrorService, Container: types.Mirror, Node: "id-" + primary, Epoch: c.S.Nodes.At("id-" + primary).Epoch})
	c.Run(modeltest.Mirrored("mirror = true"))
	wantAllOn(t, c, primary, modeltest.Mirror)
}

func TestStatesGoOnFromSnapshotsWithoutTheirMirror(t *testing.T) {
	t.Parallel()
	c, primary, replica := modeltest.NewMirrored(t, "")
	third := strings.NewReplacer(primary, "", replica, "").Replace("n1n2n3")
	old := reconcile.MirrorCopy{Disk: reconcile.DiskDown,
		Lineage: c.S.Replication.At(modeltest.Mirror).Lineage()}
	c.Fenced(primary)
	c.Fenced(replica)
	for _, service := range []string{"db", "web"} {
		r := c.Instance(service)
		snap := state.Snapshot{System: r.System, Service: service, Container: r.Container, Generation: 1, ID: service, Of: 1, Holders: []string{"id-" + third}}
		c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
		c.Must(state.TakeOver{System: r.System, Service: service, Container: r.Container, Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Snapshot: 1, Forced: true})
	}
	adapt(c)
	wantAllOn(t, c, third, modeltest.Mirror)
	for _, node := range []string{primary, replica} {
		if step := reconcile.NextForMirror(c.S, modeltest.Mirror, "id-"+node, old); step != reconcile.MirrorSalvage {
			t.Errorf("the copy on %s has newer data, and its next step is %s", node, step)
		}
	}
}

func TestMirrorIsRefusedWithoutASecondNode(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[string]func(*state.Node){
		"drbd-utils":               func(n *state.Node) { n.Attributes[state.AttrModules] = types.SQLite },
		"only if a pin lists both": func(n *state.Node) { n.Server = !n.Server },
		"MB free": func(n *state.Node) {
			n.Attributes[state.AttrDisk] = "9000000000"
			n.Attributes[state.AttrDiskFree] = "500000000"
		},
	} {
		c := modeltest.NewCluster(t, 2)
		c.Upgrade()
		n := c.S.Nodes.At("id-n2")
		n.Server = c.S.Nodes.At("id-n1").Server
		spoil(&n)
		c.S.Nodes = c.S.Nodes.Set(n.ID, n)
		if _, diags := c.Compose(modeltest.Mirrored("mirror = true")); !diags.HasErrors() || !strings.Contains(diags[0].Detail, want) {
			t.Errorf("want %q: %#v", want, diags)
		}
	}
}

func TestModelsThatCannotBeMirrored(t *testing.T) {
	t.Parallel()
	mirrored := modeltest.Mirrored("mirror = true")
	for want, text := range map[string]string{
		"has mirror = false":        strings.Replace(mirrored, "state {}", "state { mirror = false }", 1),
		"must be managed":           modeltest.Mirrored("mirror = true\nmanaged = false"),
		"has no mirror":             modeltest.Mirrored("strict = true"),
		"cannot have a service":     mirrored + modeltest.Service(state.MirrorService, ""),
		"in a directory of its own": "service \"db\" {\n type = \"mysql-database\"\n state { mirror = true }\n}",
		"there is no module":        `service "disk" { type = "mirror" }`,
	} {
		if _, diags := config.Parse(modeltest.Source(text), config.Known{Modules: types.Names()}); !strings.Contains(fmt.Sprint(diags), want) {
			t.Errorf("want %q: %v", want, diags)
		}
	}
}
