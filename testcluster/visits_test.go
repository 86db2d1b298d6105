//go:build linux

package testcluster

import (
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// TestClosedNodeGetsNoRecord_Long closes the leader, which passes its own firewall.
func TestClosedNodeGetsNoRecord_Long(t *testing.T) {
	const ttl = 5 * time.Second
	c := real(t, 3)
	c.AwaitVoters(3)
	closed := c.WaitLeader()
	home, other := c.Node((closed.index+1)%3), c.Node((closed.index+2)%3)
	s := steeredSite{t: t, c: c, runsOn: []string{home.Name}}
	knot, dns := s.useKnot(ttl)
	s.ingress = dns + `tls = "off"`
	const firewall = `add table inet wall; add chain inet wall in { type filter hook input priority 0; }; add rule inet wall in iifname != lo tcp dport 80 drop`
	s.must(closed.Exec(t.Context(), "/usr/sbin/nft", firewall))
	s.must(s.deploy(home))
	s.awaitProblem(home, "port_closed", fmt.Sprintf("cannot connect to %s at %s:80", closed.Name, closed.Address()))
	s.awaitRecords(knot, ttl, home, other)

	s.must(closed.Exec(t.Context(), "/usr/sbin/nft", "delete table inet wall"))
	s.awaitProblem(home, "port_closed", "")
	s.awaitRecords(knot, ttl, c.Nodes()...)
}

func TestRedirectLoopIsAProblem_Long(t *testing.T) {
	c := real(t, 1)
	s := steeredSite{t: t, c: c, runsOn: []string{"n1"}, ingress: `tls = "off"`}
	const edge = "10.20.1.60"
	s.useKnot(time.Minute, "shop 60 A "+edge)
	succeeded(t, c.network.sw.batch("addr add "+edge+"/32 dev br0\n"))
	var cdn net.Listener
	succeeded(t, s.onBridge(func() (err error) { cdn, err = net.Listen("tcp", edge+":80"); return err }))
	defer cdn.Close()
	go http.Serve(cdn, http.RedirectHandler("/", http.StatusMovedPermanently))
	s.must(s.deploy(c.Node(0)))
	s.awaitProblem(c.Node(0), "redirect_loop", "trusted_proxies")
}

// TestNodeIsFoundBehindNAT_Long translates the public address on the node, in place of a cloud's router.
func TestNodeIsFoundBehindNAT_Long(t *testing.T) {
	const public = "203.0.113.7"
	c := real(t, 1)
	n := c.Node(0)
	s := steeredSite{t: t, c: c, runsOn: []string{n.Name}}
	_, dns := s.useKnot(time.Minute, "shop 60 A "+public)
	s.ingress = dns + `tls = "off"`
	s.must(n.Exec(t.Context(), "/bin/ip", "route", "add", public, "dev", "eth0"))
	s.must(n.Exec(t.Context(), "/usr/sbin/nft", fmt.Sprintf(
		"add table ip cloud; add chain ip cloud out { type nat hook output priority -100; }; add rule ip cloud out ip daddr %s dnat to %s", public, n.Address())))
	s.must(s.deploy(n))
	s.awaitProblem(n, "dns_records_foreign", public+", where node n1 answers")
	s.must(cli(t, n, "addresses", "add", public, "--on", n.Name))
	s.awaitProblem(n, "dns_records_foreign", "")
}

// TestBehindUFW pastes the command of the problem on a guest.
//
//soak:kernel
func TestBehindUFW(t *testing.T) {
	soak.Only(t)
	t.Setenv(RaceEnv, "") // emulation is slow enough
	c := Start(t, 2, WithGuests(1, 1024), WithoutInvariants())
	home, guest := c.Node(0), c.Node(1)
	s := steeredSite{t: t, c: c, runsOn: []string{home.Name}, ingress: `tls = "off"`}
	s.useKnot(time.Minute, fmt.Sprint("shop 60 A ", guest.Address()))
	s.must(guest.Exec(t.Context(), "/bin/sh", "-ec", "ufw allow 22/tcp; ufw allow 7878; ufw --force enable"))
	s.must(s.deploy(home))
	const remedy = "ufw allow 80/tcp"
	s.awaitProblem(home, "port_closed", "sudo "+remedy)
	t.Log(cli(t, home, "status").Stdout)
	if s.visit(guest.Address().String(), 3*time.Second) == nil {
		t.Fatal("a visitor gets through")
	}
	s.must(guest.Exec(t.Context(), "/bin/sh", "-ec", remedy))
	s.awaitProblem(home, "port_closed", "")
	succeeded(t, s.visit(guest.Address().String(), guestBootTimeout))
}
