package network

import (
	"maps"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
)

func TestOnlyNeededPortsArePublic(t *testing.T) {
	type sockets = map[string]keeper.ProxySocket
	peers := map[string]routing.Peer{"other": {}}
	on := func(node string) []routing.Route { return []routing.Route{{Node: node}} }
	for name, c := range map[string]struct {
		host  string
		table routing.Table
		tls   state.TLSMode
		want  sockets
	}{
		"no service":          {table: routing.Table{Peers: peers}},
		"a single node":       {table: routing.Table{Routes: on("self")}},
		"a service elsewhere": {table: routing.Table{Routes: on("other"), Peers: peers}},
		"a service here":      {table: routing.Table{Routes: on("self"), Peers: peers}, want: sockets{"link": {Host: "10.0.0.1", Port: 7878, TCP: true}}},
		"HTTP on loopback":    {host: "127.0.0.2", tls: state.TLSOff, want: sockets{"http": {Host: "127.0.0.2", Port: 81, TCP: true}}},
		"HTTPS": {host: "10.0.0.1", tls: state.TLSAuto,
			want: sockets{"http": {Port: 81, TCP: true}, "https": {Port: 444, TCP: true}, "http3": {Port: 444, UDP: true}}},
	} {
		s, routes := &state.State{Version: state.StateVersion}, proxy.Routes{Table: c.table}
		s.Nodes, routes.Table.Node = s.Nodes.Set("self", state.Node{Host: c.host}), "self"
		if c.tls != "" {
			routes.Sites = []routing.Site{{TLS: c.tls}}
		}
		got := wantedProxySockets(s, routes, Config{Bind: "10.0.0.1:7878"}, func() Ports { return Ports{81, 444} })
		if maps.DeleteFunc(got, func(_ string, s keeper.ProxySocket) bool { return s.Loopback }); !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

type noRelay struct{ Relay }

func (noRelay) Complete(t routing.Table) routing.Table { return t }

func TestStaleStateKeepsTheRoutes(t *testing.T) {
	files := newProxyFiles(proxy.Home(t.TempDir()), nil)
	table := routing.Table{Routes: []routing.Route{{ID: 7}}, LastRoute: 7}
	testkit.Check(t, files.writeAndSendToProxy(t.Context(), proxy.FileRoutes, routesFile{Table: table, Keeper: "k", Index: 10}))
	for name, c := range map[string]struct {
		keeper       string
		epoch, index uint64
		routes       int
	}{"an old journal": {"k", 0, 9, 1}, "a newer State": {"k", 0, 11, 0}, "a recovered cluster": {"k", 1, 2, 0}, "a reboot": {"next", 0, 9, 0}} {
		a := (&Network{cfg: Config{Relay: noRelay{}}, files: files}).newConfigApplier()
		a.buildRoutes(t.Context(), desiredConfig{version: 1, keeper: c.keeper, state: &state.State{Index: c.index, Cluster: state.Cluster{Epoch: c.epoch}}})
		if got := a.stored.Table; len(got.Routes) != c.routes || got.LastRoute != table.LastRoute {
			t.Errorf("after %s: %+v", name, got)
		}
	}
}

func TestPortsCheck(t *testing.T) {
	for ports, valid := range map[Ports]bool{{}: true, {8080, 8443}: true, {443, 0}: false, {-1, 0}: false, {0, 65536}: false} {
		if err := ports.Check(); (err == nil) != valid {
			t.Errorf("%v: %v", ports, err)
		}
	}
}
