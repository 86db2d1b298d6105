//go:build linux

package testcluster

import (
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

const defaultBind = "0.0.0.0:7878"

// configureNetwork runs a shell script in the network of a node.
func configureNetwork(t *testing.T, n *Node, script string) {
	t.Helper()
	sh, err := exec.LookPath("sh")
	succeeded(t, err)
	deployed(t, n.Exec(t.Context(), sh, "-ec", script))
}

// A node that starts before its network, and then has a VPN instead of its default route, keeps its address.
func TestAddressOutlastsTheNetwork_Long(t *testing.T) {
	c := real(t, 1, WithAgentArgs("--bind", defaultBind))
	n := c.Node(0)
	deployed(t, n.Deploy(Independent(1)))
	before := c.AwaitSettled(smokeTimeout, 1)
	n.KillAgentAndKeeper()
	configureNetwork(t, n, `ip addr flush dev eth0; ip link add tun0 type veth peer name docker0
		ip addr add 10.8.0.2/24 dev tun0; ip addr add 172.17.0.1/16 dev docker0; ip link set tun0 up; ip link set docker0 up; ip route add default dev tun0`)
	n.Start()
	Await(t, "an event about the address", smokeTimeout, func() error {
		if events := cli(t, n, "events").Stdout; !strings.Contains(events, "no longer has the node's address") {
			return fmt.Errorf("events: %s", events)
		}
		return nil
	})
	configureNetwork(t, n, fmt.Sprintf("ip addr add %s/%d dev eth0", n.Address(), networkBits))
	settledAnswers(t, c, 1, "1")
	if after := c.AwaitSettled(smokeTimeout, 1); after.Instances[0].Row != before.Instances[0].Row {
		t.Errorf("the instance was replaced: %+v", after.Instances)
	}
	if members, err := n.Members(); err != nil || members[0].Address != n.Bind() {
		t.Errorf("members: %+v, %v", members, err)
	}
}

// The nodes have only IPv6 between them. n2 announces an address that n1 translates, and that n2 itself cannot reach.
func TestIPv6BehindNAT_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	const first, private, public = "fd20::1", "fd20::2", "fd20::99"
	c := New(t, 2, WithAgentArgs("--bind", defaultBind))
	n1, n2 := c.Node(0), c.Node(1)
	for n, ip := range map[*Node]string{n1: first, n2: private} {
		configureNetwork(t, n, "ip -4 addr flush dev eth0; ip addr add "+ip+"/64 dev eth0 nodad")
	}
	configureNetwork(t, n1, "nft 'table ip6 nat { chain out { type nat hook output priority -100; ip6 daddr "+public+" dnat to "+private+"; }; }'")
	n1.Start()
	token, err := n1.CreateToken()
	succeeded(t, err)
	n2.Start(WithJoin("--join", "["+first+"]:7878"), WithEnv("ISONOMIA_TOKEN="+token), WithArgs("--advertise", "["+public+"]:7878"))
	unobserved := map[string]string{"JOURNAL": ""}
	dependent := map[string]string{"JOURNAL": "", "DEPS": "db@1=${dep.db.address.http}"}
	deployed(t, n1.Deploy(Model{Services: []Service{
		{Name: "db", Pin: []string{"n2"}, Env: unobserved},
		{Name: "near", Pin: []string{"n2"}, Env: dependent, DependsOn: []string{"db"}, Port: "shared"},
		{Name: "far", Pin: []string{"n1"}, Env: dependent, DependsOn: []string{"db"}, Port: "shared"},
	}}))
	s := c.AwaitSettled(smokeTimeout, 1)
	for _, i := range s.Instances {
		if want := map[string]string{"n1": first, "n2": public}[i.Node]; i.Address != want {
			t.Errorf("%s is at %s, want %s", i.Service, i.Address, want)
		}
		if i.Service == "db" {
			continue
		}
		for _, host := range []string{first, public} {
			Await(t, i.Service+" and its dependency, through "+host, queryTimeout, func() error {
				text, err := fetch(n1, "http://"+net.JoinHostPort(host, strconv.Itoa(i.Ports["http"]))+"/deps")
				if err == nil && !strings.HasPrefix(text, i.Service+" 1 ") {
					err = fmt.Errorf("it answers %q", text)
				}
				return err
			})
		}
	}
}
