package routing_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const thisNode = "id-n1"

func database(nodes, more string) string {
	return `service "db" {
  type = "process"
  port "postgres" {}
  run { command = ["run", self.port.postgres] }
  ` + more + "\n}\n" + modeltest.Pin("db = "+nodes)
}

func running(t *testing.T, model string) *modeltest.Cluster {
	t.Helper()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Run(model)
	return c
}

// way describes where a connection to NAME:PORT or ADDRESS:PORT goes.
func way(table routing.Table, host string, port int) string {
	address, _ := netip.ParseAddr(host)
	for _, name := range table.Names {
		if name.Full == host || slices.Contains(name.Short, host) {
			address = name.Address
		}
	}
	i := slices.IndexFunc(table.Redirects, func(r routing.Redirect) bool { return r.From == netip.AddrPortFrom(address, uint16(port)) })
	if i < 0 {
		return "untouched"
	}
	if table.Redirects[i].Direct.IsValid() {
		return "direct"
	}
	route := table.Routes[slices.IndexFunc(table.Routes, func(r routing.Route) bool { return r.ID == table.Redirects[i].Route })]
	var words []string
	for _, u := range route.Upstreams {
		words = append(words, strings.TrimPrefix(u.Node, "id-")+map[bool]string{true: "?"}[u.LastResort])
	}
	if len(words) == 0 {
		return map[bool]string{true: "held", false: "refused"}[route.Expected]
	}
	return strings.Join(words, " ")
}

func TestNamesAndAddressesLeadToInstances(t *testing.T) {
	t.Parallel()
	c := running(t, database(`["n1", "n2", "n3"]`, "instances = 3"))
	c.Redirect("n3")
	c.Down("n2")
	assigned := c.InstanceOn("n3").Spec.Ports["postgres"]
	healthy := routing.Build(c.S, routing.Local{Node: thisNode}, routing.Table{})
	ill := routing.Build(c.S, routing.Local{Node: thisNode, Ill: map[string]string{c.InstanceOn("n1").Key: "500"}}, healthy)
	for _, k := range []struct {
		table routing.Table
		host  string
		port  int
		want  string
	}{
		{healthy, "db", 5432, "direct"},
		{healthy, "db.default.internal", assigned, "direct"},
		{healthy, "db", 80, "untouched"},
		{healthy, "n3.db", 5432, "n3"},
		{healthy, "10.0.0.3", assigned, "n3"},
		{healthy, "10.0.0.2", c.InstanceOn("n2").Spec.Ports["postgres"], "untouched"}, // it would see itself as the client
		{healthy, "10.0.0.3", 22, "untouched"},
		{healthy, "10.0.0.1", assigned, "untouched"},
		{ill, "db", 5432, "n3 n1? n2?"},
		{ill, "n1.db", 5432, "direct"},
	} {
		if got := way(k.table, k.host, k.port); got != k.want {
			t.Errorf("%s:%d: %s, want %s", k.host, k.port, got, k.want)
		}
	}
}

func TestRoutesAndAddressFollowANewHost(t *testing.T) {
	t.Parallel()
	const host = "10.0.0.101"
	c := running(t, database(`["n1"]`, ""))
	old := c.Instance("db")
	c.Must(state.UpdateNode{ID: thisNode, Host: host, StateMax: state.StateVersion})
	c.Deploy(database(`["n1"]`, ""))
	all := c.S.SystemInstances("default")
	key := all[slices.IndexFunc(all, func(r state.Instance) bool { return r.Key != old.Key })].Key
	for _, want := range []string{old.Spec.Host, old.Spec.Host, host} { // prepared, starting, on trial
		c.Advance(c.S.Instances.At(key))
		c.Decide()
		phase := c.S.Instances.At(key).Phase
		if got := reconcile.Addresses(c.S, thisNode, nil, nil, nil, modeltest.Epoch)[0].Host; got != want {
			t.Errorf("%s: the address is at %s, want %s", phase, got, want)
		}
		for _, route := range routing.Build(c.S, routing.Local{Node: thisNode}, routing.Table{}).Routes {
			if got := route.Upstreams[0].Address; !strings.HasPrefix(got, want+":") {
				t.Errorf("%s: %v leads to %s, want %s", phase, route.Target, got, want)
			}
		}
	}
	if !c.S.Instances.At(key).Trial || !c.S.Instances.At(old.Key).Serves() {
		t.Error("the new instance is not on trial beside the old one")
	}
}

func TestNameFollowsAMove(t *testing.T) {
	t.Parallel()
	c := running(t, database(`["n1"]`, "state {}"))
	table := routing.Build(c.S, routing.Local{Node: thisNode}, routing.Table{})
	ways, targets := []string{way(table, "db", 5432)}, map[routing.RouteID]routing.Target{}
	c.Deploy(database(`["n2"]`, "state {}"))
	for range 12 {
		for _, r := range c.S.SystemInstances("default") {
			table = routing.Build(c.S, routing.Local{Node: thisNode}, table)
			ways = append(ways, strings.TrimSuffix(way(table, "db", 5432), "?"))
			for _, route := range table.Routes {
				targets[route.ID] = route.Target
			}
			c.Advance(r)
		}
		c.Decide()
	}
	if got := fmt.Sprint(slices.Compact(ways)); got != "[direct n1 held n2]" {
		t.Errorf("db:5432 went %s", got)
	}
	if len(targets) != 3 {
		t.Errorf("want one number each for the service and its two places: %v", targets)
	}
}

func TestVirtualAddressesAndPortsNeverChange(t *testing.T) {
	t.Parallel()
	spec := state.Spec{
		Ports:   map[string]int{"http": 8000, "admin": 8001, "redis": 8002, "fixed": 99, "socket": 8003},
		Scopes:  map[string]state.PortAssign{"http": state.PortPrivate, "admin": state.PortPrivate, "redis": state.PortPrivate, "fixed": state.PortFixed},
		Sockets: map[string]string{"socket": "/run/s"}, Launch: state.Launch{Own: "admin=80"},
	}
	if got := fmt.Sprint(state.VirtualAddress("db.shop.internal"), " ", spec.VirtualPorts()); got != "246.223.129.111 map[admin:80 fixed:99 http:9440 redis:6379]" {
		t.Errorf("running instances have the old values in their settings; now: %s", got)
	}
}

func TestAddressRefusesUntilItsInstanceStarts(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Deploy(strings.Replace(database(`["n2"]`, ""), "{}", `{ listen = "service" }`, 1))
	var refusals []bool
	for range 5 {
		table := routing.Build(c.S, routing.Local{Node: thisNode}, routing.Table{})
		if table.Refuses(table.Routes[0]) {
			t.Error("the service's name holds no connections")
		}
		refusals = append(refusals, table.Refuses(table.Routes[1]))
		c.Advance(c.InstanceOn("n2"))
		c.Decide()
	}
	if got := fmt.Sprint(slices.Compact(refusals)); got != "[true false]" {
		t.Errorf("refused: %s", got)
	}
}

func TestNoClientSeemsToComeFromLoopback(t *testing.T) {
	t.Parallel()
	c := running(t, database(`["n1"]`, ""))
	n, _ := c.S.NodeByName("n3")
	c.Must(state.UpdateNode{ID: n.ID, Attributes: n.Attributes, Host: "127.0.0.1", StateMax: n.StateMax})
	if got := fmt.Sprint(routing.Build(c.S, routing.Local{Node: thisNode}, routing.Table{}).Hosts); got != "map[id-n1:[10.0.0.1] id-n2:[10.0.0.2]]" {
		t.Errorf("hosts: %s", got)
	}
}
