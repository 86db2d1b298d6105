package testcluster

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/dnstest"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	keepalived   = "/usr/sbin/keepalived"
	vrrpAddress  = "10.20.1.51"
	benchTTL     = 5 * time.Second
	benchVisit   = 250 * time.Millisecond // a visitor's patience, and so the precision
	vrrpSettings = `vrrp_instance site {
  interface eth0
  virtual_router_id 51
  priority %d
  nopreempt
  virtual_ipaddress {
    ` + vrrpAddress + `/32
  }
}
`
)

// BenchmarkSwitchOff cuts the power of each of three machines in turn, and measures until new visitors are served: at a floating
// address, at keepalived's on the same machine, and at every address in DNS. Resolvers would add up to the TTL.
func BenchmarkSwitchOff(b *testing.B) {
	Require(b)
	if _, err := os.Stat(keepalived); err != nil {
		testkit.Missing(b, "%v (make bench)", err)
	}
	c := Start(b, 3, WithoutInvariants())
	c.AwaitVoters(3)
	s := steeredSite{t: b, c: c, runsOn: []string{"n1", "n2", "n3"}}
	knot, dns := s.useKnot(benchTTL)
	s.ingress = fmt.Sprintf("tls = \"off\"\n%s}\ningress \"floating.test\" {\nservice = \"web\"\ntls = \"off\"\nfloating_addresses = [%q]", dns, floating4)
	s.must(c.Node(0).CLI(b.Context(), "addresses", "add", floating4, "--floating"))
	s.must(s.deploy(c.Node(0)))

	m, worst := medians{}, map[string]float64{}
	for _, victim := range c.Nodes() {
		s.giveAddressesTo(victim)
		peers := s.startKeepalived(victim)
		s.awaitRecords(knot, benchTTL, c.Nodes()...)
		b.Logf("%s leads: %v", victim.Name, c.WaitLeader() == victim)
		for way, outage := range s.measureOutages(victim, knot) {
			m.add(way+"-s", outage.Seconds())
			worst[way] = max(worst[way], outage.Seconds())
		}
		for _, peer := range peers {
			peer.Stop()
		}
		for _, n := range s.having(vrrpAddress) {
			s.must(n.Exec(b.Context(), "/bin/ip", "address", "del", vrrpAddress+"/32", "dev", "eth0"))
		}
		victim.Revive()
		s.awaitProblem(victim, "node_down", "")
	}
	for way, seconds := range worst {
		m.add(way+"-worst-s", seconds)
	}
	m.report(b)
}

// giveAddressesTo drains the other nodes for a moment.
func (s steeredSite) giveAddressesTo(holder *Node) {
	others := slices.DeleteFunc(slices.Clone(s.c.Nodes()), func(n *Node) bool { return n == holder })
	for _, undo := range []bool{false, true} {
		for _, n := range others {
			if _, err := holder.API().Drain(s.t.Context(), api.DrainRequest{Node: n.Name, Undo: undo}); err != nil {
				s.t.Fatal(err)
			}
		}
		s.awaitHolder([]string{floating4}, others...)
	}
	s.awaitProblem(holder, "instances_missing", "")
}

// startKeepalived starts it with its defaults and a priority for each node, on the master first.
func (s steeredSite) startKeepalived(master *Node) (tasks []*Task) {
	others := slices.DeleteFunc(slices.Clone(s.c.Nodes()), func(n *Node) bool { return n == master })
	for rank, n := range append([]*Node{master}, others...) {
		succeeded(s.t, n.WriteEtc("keepalived.conf", fmt.Sprintf(vrrpSettings, 250-100*rank)))
		pid := fmt.Sprint("/tmp/keepalived-", master.Name)
		task, err := n.Spawn(nil, "/usr/bin/unshare", "--pid", "--fork", "--kill-child", keepalived, "--dont-fork", "--log-console", "--vrrp",
			"--use-file", filepath.Join(etcDir, "keepalived.conf"), "--pid", pid, "--vrrp_pid", pid+"-vrrp")
		succeeded(s.t, err)
		tasks = append(tasks, task)
		Await(s.t, "keepalived on "+n.Name, time.Minute, func() error {
			if !strings.Contains(task.Output(), "Entering BACKUP STATE") {
				return fmt.Errorf("it has not begun: %s", task.Output())
			}
			return nil
		})
		s.awaitHolder([]string{vrrpAddress}, others...)
	}
	return tasks
}

func (s steeredSite) measureOutages(victim *Node, knot *dnstest.Knot) map[string]time.Duration {
	ways := map[string]func() error{
		"floating":   func() error { return s.visit(floating4, benchVisit) },
		"keepalived": func() error { return s.visit(vrrpAddress, benchVisit) },
		"dns": func() error {
			for _, line := range knot.Records(steeredHost) {
				address, err := parseRecord(line)
				if err == nil {
					err = s.visit(address.String(), benchVisit)
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
	began := time.Now()
	victim.PowerOff()
	var visitors sync.WaitGroup
	var mu sync.Mutex
	outages := map[string]time.Duration{}
	for way, visit := range ways {
		visitors.Go(func() {
			if err := Poll(time.Minute, visit); err != nil {
				s.t.Errorf("%s: %v", way, err)
			}
			mu.Lock()
			defer mu.Unlock()
			outages[way] = time.Since(began)
		})
	}
	visitors.Wait()
	return outages
}

// parseRecord returns the address in a line of Knot.Records.
func parseRecord(line string) (netip.Addr, error) {
	return netip.ParseAddr(line[strings.LastIndex(line, " ")+1:])
}
