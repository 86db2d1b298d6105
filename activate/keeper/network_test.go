package keeper

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestLargeTableSurvivesSuccession(t *testing.T) {
	t.Parallel()
	b, host := newBench(t, "keeper"), ownHost()
	b.needRedirects()
	server := b.server("server", host, 20001)
	server.System, server.Floating = "shop", true
	b.start(server)
	const last = 12_000 // more than a frame holds
	var table routing.Table
	for port := range uint16(last) {
		table.Redirects = append(table.Redirects, routing.Redirect{From: netip.AddrPortFrom(netip.MustParseAddr(host), port+1), Route: 1,
			Direct: netip.MustParseAddrPort(host + ":20001"), Systems: routing.Systems{"shop"}})
	}
	testkit.Check(t, b.SetNetwork(t.Context(), table, 0, 0), b.Replace(t.Context(), b.newProgram("next")))
	tries := 0
	connects := func(system string) bool {
		tries++
		client := b.sh(fmt.Sprint("client", tries), fmt.Sprintf("bash -c ': </dev/tcp/%s/%d'", host, last))
		client.System = system
		return b.exited(b.start(client).ID).Exit.Code == 0
	}
	b.await("a connection", func() string { return map[bool]string{false: "it fails"}[connects("shop")] })
	if connects("other") {
		t.Error("another system connects")
	}
}

func TestTablesThatAreRefused(t *testing.T) {
	t.Parallel()
	n := networkHooks{test: func() error { return errors.ErrUnsupported }}
	for _, text := range []string{`{`, `{"front_port":65536}`, `{"closed":[{}]}`, `{"redirects":[{}]}`, `{"virtual":[""]}`, string(make([]byte, maxRoutingTableBytes+1))} {
		if err := n.receiveTableChunk("a", routingTableChunk{Data: []byte(text), Last: true}); !errors.Is(err, ErrBadRequest) {
			t.Errorf("%.30q: %v", text, err)
		}
	}
	err := errors.Join(n.receiveTableChunk("a", routingTableChunk{Data: []byte("{")}), n.receiveTableChunk("b", routingTableChunk{Offset: 1, Data: []byte("}"), Last: true}))
	if !errors.Is(err, ErrBusy) {
		t.Errorf("parts of two tables: %v", err)
	}
}

func TestStartsOfEarlierReleasesHaveASystem(t *testing.T) {
	t.Parallel()
	old := Spec{LogDir: "/data/logs/shop", Ports: map[string]int{"http": 20001}}
	if st := old.socketHookRules(); st.System != "shop" || !slices.Equal(st.Closed, []int{20001}) {
		t.Errorf("%+v", st)
	}
	if old.Launch.Sockets = "http"; len(old.socketHookRules().Closed) > 0 {
		t.Error("a port is closed that may be public")
	}
}
