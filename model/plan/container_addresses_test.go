package plan_test

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func addressedContainer(name, service, run string) string {
	return fmt.Sprintf("service %q {\n type = \"process\"\n image = \"app:1\"\n isolation = \"container\"\n%s\n run {\n%s\n}\n}\n", name, service, run)
}

func addressesOf(c *modeltest.Cluster, service string) state.ContainerAddresses {
	return c.S.ContainerAddresses(c.Instance(service).InstanceSpec)
}

func TestContainersKeepTheirOwnAddresses(t *testing.T) {
	t.Parallel()
	c := clusterForContainers(t)
	model := func(run, node string) string {
		return addressedContainer("db", "", run) + addressedContainer("web", "instances = 2\nper_node = 3", run) + modeltest.Pin(`db = ["`+node+`"], web = ["n1", "n2"]`)
	}
	bySlot := func() map[state.Slot]netip.Addr {
		all, seen := map[state.Slot]netip.Addr{}, map[netip.Addr]bool{}
		for _, r := range c.S.Instances.All() {
			a := r.Addresses.Parse().Cluster
			if seen[a] || !state.ContainerRange.Contains(a) {
				t.Errorf("%s has %s", r.Label(), a)
			}
			all[r.Slot()], seen[a] = a, true
		}
		return all
	}
	c.Run(model("", "n1"))
	before, db := bySlot(), addressesOf(c, "db").Cluster
	c.Run(model("env = { A = 1 }", "n1"))
	if after := bySlot(); len(after) != 7 || fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("an update has changed %v to %v", before, after)
	}
	if c.Run(model("env = { A = 1 }", "n3")); addressesOf(c, "db").Cluster != db {
		t.Errorf("a move has changed %s to %v", db, addressesOf(c, "db"))
	}
}
