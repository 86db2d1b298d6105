package routing

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestSlotsCarryThePort(t *testing.T) {
	t.Parallel()
	for _, slot := range []Slot{1, slotsPerListener, slotsPerListener + 1, 5000} {
		for _, port := range []uint16{1, 5432, 65535} {
			if s, p, ok := SlotAt(slot.Front(), slot.Address(port)); !ok || s != slot || p != port {
				t.Errorf("slot %d, port %d: %d, %d, %v", slot, port, s, p, ok)
			}
		}
	}
	if slot, _, ok := SlotAt(1, firstSource); ok {
		t.Errorf("%s is slot %d", firstSource, slot)
	}
}

func TestContainersWithoutACommonNetworkAreApart(t *testing.T) {
	t.Parallel()
	of := func(name string, container bool, networks ...string) serviceInstances {
		r := &state.Instance{}
		r.System, r.Service, r.Spec.Launch.Container.Enabled, r.Network = "shop", name, container, &state.Network{Networks: networks}
		return serviceInstances{r.System, name, []*state.Instance{r}}
	}
	all := []serviceInstances{of("db", true, "back"), of("api", true, "back", "default"), of("web", true), of("process", false)}
	var b routingTableBuilder
	b.collectContainerNetworks(all)
	for i, want := range [][]string{{"web.shop.internal"}, nil, {"db.shop.internal"}, nil} {
		if got := b.containersDeniedAccess(all[i].instances, AnyPort); !slices.Equal(got, want) {
			t.Errorf("%s: %v", all[i].name, got)
		}
	}
}

func TestNeighboursTakeNoName(t *testing.T) {
	t.Parallel()
	var b routingTableBuilder
	var all []serviceInstances
	for _, system := range []string{"blog", "front", "shop"} {
		r := &state.Instance{}
		r.System, r.Spec.Launch.Container.Enabled, r.Network = system, true, &state.Network{Shared: []string{"proxy"}}
		all = append(all, serviceInstances{system, "web", []*state.Instance{r}})
		b.table.Names = append(b.table.Names, Name{System: system, Service: "web", Short: []string{"web", system, system + ".org"}})
	}
	b.collectContainerNetworks(all)
	b.addCrossSystemNames()
	if blog := b.table.Names[0]; !slices.Equal(blog.In("front"), []string{"blog"}) || len(blog.In("bank")) > 0 {
		t.Error(blog.Abroad)
	}
}

func TestInternalContainersReachNoPublicPortOfOtherNetworks(t *testing.T) {
	t.Parallel()
	of := func(system, name string, network state.Network) serviceInstances {
		r := &state.Instance{}
		r.System, r.Service, r.Spec.Launch.Container.Enabled, r.Network = system, name, true, &network
		return serviceInstances{system, name, []*state.Instance{r}}
	}
	web := of("blog", "web", state.Network{Closed: []string{"admin", "metrics"}, Allow: map[string][]string{"metrics": {"shop"}}})
	var b routingTableBuilder
	b.collectContainerNetworks([]serviceInstances{web, of("shop", "api", state.Network{}), of("shop", "inner", state.Network{Internal: true})})
	for port, want := range map[string][]string{"http": {"inner.shop.internal"}, "metrics": nil} {
		if got := b.containersDeniedAccess(web.instances, port); !slices.Equal(got, want) {
			t.Errorf("%s: %v", port, got)
		}
	}
}
