package reconcile_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func TestSurvivorWithoutDRBDGoesOnUnmirrored(t *testing.T) {
	t.Parallel()
	c, primary, replica := modeltest.NewMirrored(t, "")
	third := strings.NewReplacer(primary, "", replica, "").Replace("n1n2n3")
	c.S.Nodes.At("id-" + third).Attributes[state.AttrModules] = types.SQLite
	c.Fenced(primary)
	c.Fenced(replica)
	for _, service := range []string{"db", "web"} {
		r := c.Instance(service)
		snap := state.Snapshot{System: r.System, Service: service, Container: r.Container, Generation: 1, ID: service, Of: 1, Holders: []string{"id-" + third}}
		c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
		c.Must(state.TakeOver{System: r.System, Service: service, Container: r.Container, Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Snapshot: 1, Forced: true})
	}
	adapt(c)
	wantAllOn(t, c, third, "")

	c.S.Nodes.At("id-" + third).Attributes[state.AttrModules] += "," + types.Mirror
	adapt(c)
	wantAllOn(t, c, third, "")
}

func TestNoSnapshotTakesOverFromAMirrorInSync(t *testing.T) {
	t.Parallel()
	c, primary, _ := modeltest.NewMirrored(t, `take_over = "never"`)
	c.Fenced(primary)
	_, err := reconcile.PlanRestore(c.S, reconcile.RestoreRequest{System: "default", Service: "db", Generation: 1, TakeOver: true})
	if !strings.Contains(fmt.Sprint(err), "has all writes") {
		t.Fatal(err)
	}
}

func TestOnlyTheCopyThatWasLeftIsGarbage(t *testing.T) {
	t.Parallel()
	c, _, _ := modeltest.NewMirrored(t, "")
	for _, policy := range []string{"", "mirror = true"} {
		left := c.Instance("db").InstanceSpec
		c.Run(modeltest.Mirrored(policy))
		whyLeft, isLast := reconcile.GarbageCopy(c.S, left)
		whyUsed, _ := reconcile.GarbageCopy(c.S, c.Instance("db").InstanceSpec)
		if whyLeft == "" || isLast || whyUsed != "" {
			t.Errorf("with %q: the old copy %q, the new one %q", policy, whyLeft, whyUsed)
		}
	}
}
