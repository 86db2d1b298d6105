package node

import (
	"net/netip"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
)

func TestListenAndAnnounce(t *testing.T) {
	t.Parallel()
	const own, vpn, public, name = "10.0.0.1", "10.8.0.1", "192.0.2.7", "m1.example"
	m := savedHostAddresses{IP: netip.MustParseAddr(own)}
	for _, step := range []struct { // one machine over time
		what, bind, advertise, resolved, has string
		want                                 announceAndListenHosts
	}{
		{"default", "0.0.0.0", "", "", own, announceAndListenHosts{own, own}},
		{"bound", "[2001:db8::1]", "", "", own, announceAndListenHosts{"2001:db8::1", "2001:db8::1"}},
		{"NAT", "0.0.0.0", public, public, own, announceAndListenHosts{public, own}},
		{"NAT, bound", vpn, public, public, vpn, announceAndListenHosts{public, vpn}},
		{"own name is loopback", "", name, "127.0.1.1", own, announceAndListenHosts{name, own}},
		{"DNS is down", "", name, "", own, announceAndListenHosts{name, own}},
		{"name of an interface", "", name, own, own, announceAndListenHosts{name, name}},
		{"loopback by choice", "", "127.0.0.2", "127.0.0.2", own, announceAndListenHosts{"127.0.0.2", "127.0.0.2"}},
		{"VPN", "", vpn, vpn, vpn, announceAndListenHosts{vpn, vpn}},
		{"VPN is down", "", vpn, vpn, own, announceAndListenHosts{vpn, vpn}},
	} {
		var ips []netip.Addr
		if step.resolved != "" {
			ips = append(ips, netip.MustParseAddr(step.resolved))
		}
		m.detectNAT(step.advertise, ips, []hostaddr.Address{{IP: netip.MustParseAddr(step.has)}})
		if got := m.announceAndListenHosts(Config{Bind: step.bind + ":7878", Advertise: step.advertise + ":7878"}); got != step.want {
			t.Errorf("%s: %+v, want %+v", step.what, got, step.want)
		}
	}
}

func TestUpgradeKeepsTheAddress(t *testing.T) {
	t.Parallel()
	var o nodeAddressWatcher
	o.keepPreviousAddress("10.8.0.1")
	all := []hostaddr.Address{{IP: netip.MustParseAddr("10.0.0.1"), Default: true}, {IP: netip.MustParseAddr("10.8.0.1"), Tunnel: true}}
	if got := o.memory.Next(all, 0, false).IP; got != all[1].IP {
		t.Errorf("the node moves to %v", got)
	}
}

func atLoopback() *nodeAddressWatcher {
	o := &nodeAddressWatcher{cfg: Config{Bind: "127.0.0.1:0"}}
	o.now.Store(new(o.memory.announceAndListenHosts(o.cfg)))
	return o
}
