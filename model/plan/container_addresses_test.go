package plan_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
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

func TestAddressesInSubnets(t *testing.T) {
	t.Parallel()
	c := clusterForContainers(t)
	in := func(name, service, options string) string {
		return addressedContainer(name, service, `subnets = ["default:subnet=10.5.0.0/24`+options+`"]`)
	}
	const pool = ",ip_range=10.5.0.8/31"
	model := in("dns", "", pool+",address=10.5.0.8") + in("web", "", pool)
	c.Run(model)
	for service, want := range map[string]string{"dns": "10.5.0.8", "web": "10.5.0.9"} {
		if got := fmt.Sprint(addressesOf(c, service).Subnets); got != "[{default_default "+want+"/24 10.5.0.1}]" {
			t.Errorf("%s: %s", service, got)
		}
	}
	for text, want := range map[string]string{
		model + in("more", "", pool):                    "no address left",
		model + in("more", "", ",address=10.5.0.8"):     "because dns has it",
		model + in("more", "", ",address=10.5.0.9"):     "because web has it",
		in("dns", "per_node = 2", ",address=10.5.0.53"): "cannot have 2 containers",
	} {
		if _, diags := c.Compose(text); !strings.Contains(fmt.Sprint(diags), want) {
			t.Errorf("want %q, got %v", want, diags)
		}
	}
	other := plan.Compose{State: c.S, System: "other", Model: modeltest.Parse(t, model), Packages: map[string]string{"dns": c.Image, "web": c.Image}}
	if _, diags := other.Run(); diags.HasErrors() {
		t.Errorf("another system cannot use the same addresses: %v", diags)
	}
	c.Run(in("dns", "", pool+",address=10.5.0.9") + in("web", "", ",ip_range=10.5.0.8/30"))
	if dns, web := addressesOf(c, "dns").In("default_default"), addressesOf(c, "web").In("default_default"); dns.String() != "10.5.0.9" || web == dns || !web.IsValid() {
		t.Errorf("dns has %s, and web %s", dns, web)
	}
}
