package plan_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRecoveryKeepsAMirrorOnlyOnTwoNodesWithDRBD(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, withoutDRBD string
		mirrored           bool
	}{
		"two nodes":     {"m1 m2", "", true},
		"one node":      {"m1", "", false},
		"one with DRBD": {"m1 m2", "m2", false},
		"no DRBD":       {"m1 m2", "m1 m2", false},
	} {
		t.Run(name, func(t *testing.T) {
			old, _, _ := modeltest.NewMirrored(t, "")
			now := siteOf(t, strings.Fields(c.nodes)...)
			for node := range strings.FieldsSeq(c.withoutDRBD) {
				now.S.Nodes.At("id-" + node).Attributes[state.AttrModules] = "process,sqlite-database"
			}
			r := recoveryOf(t, old, now)
			for _, service := range []string{"db", "web"} {
				r.Snapshots = append(r.Snapshots, state.Snapshot{System: "default", Service: service, Container: old.Instance(service).Container, Generation: 1, Of: 1, ID: service})
			}
			p := commitRecovery(t, now, r)
			now.Settle()
			isTold := strings.Contains(fmt.Sprint(p.Services), "mirror is ignored, because it needs")
			if web := now.Instance("web"); web.Phase != state.Active || web.OnMirror() != c.mirrored || isTold == c.mirrored {
				t.Errorf("web is %s in %q: %+v", web.Phase, web.Carrier, p.Services)
			}
		})
	}
}

func TestPartnerNeedsRoomForTheRealSize(t *testing.T) {
	c := siteOf(t, "n1", "n2")
	for _, n := range c.S.Nodes.All() {
		maps.Copy(n.Attributes, map[string]string{state.AttrDisk: fmt.Sprint(20 << 30), state.AttrDiskFree: fmt.Sprint(8 << 30)})
	}
	c.Run(modeltest.Mirrored("mirror = true\n"))
	for size, fits := range map[int64]bool{2 << 30: true, 8 << 30: false} {
		if why := plan.NoRoomForPartner(config.ParseKnown, c.S, "default", size); fits != (why == "") {
			t.Errorf("%d bytes: %q", size, why)
		}
	}
}

func TestMirrorFreeIsNotRaisedBeyondTheNodesRoom(t *testing.T) {
	c, _, _ := modeltest.NewMirrored(t, "")
	for _, n := range c.S.Nodes.All() {
		maps.Copy(n.Attributes, map[string]string{state.AttrDisk: fmt.Sprint(20 << 30), state.AttrDiskFree: fmt.Sprint(8 << 30)})
	}
	for size, fits := range map[string]bool{"512MiB": true, "8GiB": true, "20GiB": false} {
		if _, diags := c.Compose(modeltest.Mirrored("mirror = true\nmirror_free = \"" + size + "\"")); fits == strings.Contains(fmt.Sprint(diags), "more disk space on each node") {
			t.Errorf("%s: %v", size, diags)
		}
	}
}
