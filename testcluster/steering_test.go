package testcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/dnstest"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	steeredHost          = "shop." + dnstest.Zone
	floating4, floating6 = "10.20.1.50", "fd20::50"
)

// steeredSite is published on all nodes. Its service runs on those that are named.
type steeredSite struct {
	t       testing.TB
	c       *Cluster
	runsOn  []string
	ingress string
}

func (s steeredSite) deploy(through *Node) Result {
	web := Service{Name: "web", Instances: fmt.Sprint(len(s.runsOn)), Pin: s.runsOn}
	return through.Deploy(Model{Services: []Service{web}, Extra: fmt.Sprintf("ingress %q {\nservice = \"web\"\n%s\n}\n", steeredHost, s.ingress)})
}

func (s steeredSite) must(r Result) {
	if s.t.Helper(); r.Failure() != nil {
		s.t.Fatal(r.Failure())
	}
}

func (s steeredSite) onBridge(f func() error) error {
	return inside(s.c.network.sw.pid, []space{spaceNet}, f)
}

// visit asks for a page from the router, on a new connection. A refusal counts as no answer.
func (s steeredSite) visit(address string, patience time.Duration) error {
	client := http.Client{Timeout: patience, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(_ context.Context, network, _ string) (conn net.Conn, err error) {
			err = s.onBridge(func() error {
				conn, err = net.DialTimeout(network, net.JoinHostPort(address, "80"), patience)
				return err
			})
			return conn, err
		}}}
	response, err := client.Get("http://" + steeredHost + "/")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode >= http.StatusBadRequest {
		return errors.Join(err, errors.New(response.Status))
	}
	return nil
}

// having returns the nodes that are switched on and have an address.
func (s steeredSite) having(address string) (nodes []*Node) {
	for _, n := range s.c.Nodes() {
		if r := n.Exec(s.t.Context(), "/bin/ip", "-o", "address", "show", "to", address); r.Stdout != "" {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// awaitHolder waits until one node alone has the addresses, is none of but, and serves them.
func (s steeredSite) awaitHolder(addresses []string, but ...*Node) (holder *Node) {
	s.t.Helper()
	Await(s.t, "one holder that serves", smokeTimeout, func() error {
		for i, address := range addresses {
			nodes := s.having(address)
			if len(nodes) != 1 || slices.Contains(but, nodes[0]) || i > 0 && nodes[0] != holder {
				return fmt.Errorf("%d nodes have %s, or the wrong one", len(nodes), address)
			}
			holder = nodes[0]
			if err := s.visit(address, 5*time.Second); err != nil {
				return err
			}
		}
		return nil
	})
	return holder
}

// awaitProblem waits for a problem with a code and a text, or with "" until there is none with that code.
func (s steeredSite) awaitProblem(through *Node, code, says string) {
	s.t.Helper()
	Await(s.t, code+": "+says, smokeTimeout, func() error {
		var status api.Status
		err := through.Query(s.t.Context(), &status, "status")
		if err == nil && slices.ContainsFunc(status.Problems, func(p api.Problem) bool { return p.Code == code && strings.Contains(p.Message, says) }) == (says == "") {
			return fmt.Errorf("%+v", status.Problems)
		}
		return err
	})
}

// useKnot starts a name server on the router, and returns the dns block for it.
func (s steeredSite) useKnot(ttl time.Duration, records ...string) (*dnstest.Knot, string) {
	knot := dnstest.StartKnot(s.t, dnstest.KnotConfig{Host: ObserverHost, Inside: s.onBridge, Records: records})
	s.setKey(s.c.Node(0), dnstest.Key)
	s.must(s.c.Node(0).CLI(s.t.Context(), "certificates", "settings", "--resolver", knot.Server))
	return knot, fmt.Sprintf("dns {\nprovider = \"rfc2136\"\nserver = %q\nkey_name = %q\nkey = secret.tsig\nttl = %q\n}\n", knot.Server, dnstest.KeyName, ttl)
}

func (s steeredSite) setKey(through *Node, key string) {
	file := filepath.Join(s.t.TempDir(), "key")
	succeeded(s.t, os.WriteFile(file, []byte(key), 0o600))
	s.must(through.CLI(s.t.Context(), "secret", "set", "tsig", "--file", file))
}

func (s steeredSite) awaitRecords(knot *dnstest.Knot, ttl time.Duration, nodes ...*Node) {
	s.t.Helper()
	var want []string
	for _, n := range nodes {
		want = append(want, fmt.Sprint(ttl.Seconds(), " A ", n.Address()))
	}
	slices.Sort(want)
	Await(s.t, fmt.Sprint("the records ", want), smokeTimeout, func() error {
		if got := knot.Records(steeredHost); !slices.Equal(got, want) {
			return fmt.Errorf("%q", got)
		}
		return nil
	})
}

// TestRecordsFollowTheNodes_Long moves a site in from another server. Then its leader loses power while the key is wrong, and a node leaves.
func TestRecordsFollowTheNodes_Long(t *testing.T) {
	const ttl = 5 * time.Second
	c := real(t, 3)
	c.AwaitVoters(3)
	first := c.WaitLeader()
	home, leaving := c.Node((first.index+1)%3), c.Node((first.index+2)%3)
	s := steeredSite{t: t, c: c, runsOn: []string{home.Name}}
	knot, dns := s.useKnot(ttl, "shop 3600 A 192.0.2.9")
	s.ingress = dns
	ca := useACME(t, c)
	ca.FindTextsAt(func(name string) (texts []string) {
		for _, line := range knot.Records(name) {
			if _, text, is := strings.Cut(line, " TXT "); is {
				texts = append(texts, text)
			}
		}
		return texts
	})

	says(t, s.deploy(home), 0, "will contain the private addresses of n1, n2, n3")
	s.awaitProblem(home, "dns_records_foreign", "leads to 192.0.2.9, and the cluster knows no public address")
	Await(t, "a certificate, by DNS-01", smokeTimeout, func() error {
		if all, err := home.API().Certificates(t.Context()); err != nil || len(all) != 1 || all[0].State != api.CertificateValid || ca.Orders() != 1 {
			return fmt.Errorf("%+v, %w", all, err)
		}
		return nil
	})
	says(t, cli(t, home, "ingress", "adopt", steeredHost), ExitFailed, "would lose the clients")
	says(t, cli(t, home, "ingress", "adopt", steeredHost, "--yes"), 0, "pointed to 192.0.2.9")
	s.awaitRecords(knot, ttl, c.Nodes()...)

	s.setKey(home, "d3Jvbmc=")
	first.PowerOff()
	s.awaitProblem(home, "node_down", first.Name)
	s.awaitProblem(home, "dns_update_failing", "has a different key")
	s.awaitRecords(knot, ttl, c.Nodes()...)
	s.setKey(home, dnstest.Key)
	s.awaitRecords(knot, ttl, home, leaving)
	first.Revive()
	s.awaitRecords(knot, ttl, c.Nodes()...)
	says(t, cli(t, home, "ingress"), 0, fmt.Sprintf("%s (%s)", first.Address(), first.Name))

	began := time.Now()
	says(t, cli(t, home, "leave", leaving.Name, "--yes"), 0)
	if records := knot.Records(steeredHost); time.Since(began) < ttl || len(records) != 2 {
		t.Errorf("it has left after %v, with the records %q", time.Since(began), records)
	}
	if code := leaving.AwaitExit(smokeTimeout); code != 0 {
		t.Errorf("its agent ended with %d", code)
	}
}

// TestFloatingAddresses_Long takes the holder's agent, its cable and its power. A stranger has one of the addresses at first.
func TestFloatingAddresses_Long(t *testing.T) {
	c := real(t, 3, WithoutRule(RuleState)) // it ends without a quorum
	c.AwaitVoters(3)
	home, both := c.Node(2), []string{floating4, floating6}
	// An address goes to the node that is first to serve. With one candidate at a time, both take the same way.
	floating := fmt.Sprintf("tls = \"off\"\nfloating_addresses = [%q, %q]\n", floating4, floating6)
	s := steeredSite{t: t, c: c, runsOn: []string{home.Name}, ingress: floating + `nodes = ["n1"]`}
	onRouter := func(command string) {
		succeeded(t, c.network.sw.batch(command+"\n"))
	}
	withIPv6 := func(n *Node) {
		s.must(n.Exec(t.Context(), "/bin/ip", "address", "add", fmt.Sprintf("fd20::%d/64", n.index+1), "dev", "eth0", "nodad"))
	}
	for _, n := range c.Nodes() {
		withIPv6(n)
	}
	onRouter("addr add fd20::fe/64 dev br0 nodad\naddr add " + floating4 + "/32 dev br0")

	says(t, s.deploy(home), 0, "isonomia addresses add "+floating4+" --floating")
	for _, address := range both {
		says(t, cli(t, home, "addresses", "add", address, "--floating"), 0, address)
	}
	s.awaitProblem(home, "floating_address_failing", "02:20:00:00:ff:fe answers for that address")
	if nodes := s.having(floating4); len(nodes) > 0 {
		t.Fatalf("%s has taken the router's address", nodes[0].Name)
	}
	onRouter("addr del " + floating4 + "/32 dev br0")
	first := s.awaitHolder(both)
	s.awaitProblem(home, "floating_address_failing", "")
	s.ingress = floating + `nodes = ["n1", "n2"]`
	s.must(s.deploy(home))

	first.KillAgent()
	s.awaitProblem(home, "node_down", first.Name)
	if now := s.awaitHolder(both); now != first {
		t.Errorf("%s has taken the addresses from %s, which still serves", now.Name, first.Name)
	}
	s.ingress += "\nmax_body = \"1MiB\"" // which a proxy without its agent would miss
	s.must(s.deploy(home))
	second := s.awaitHolder(both, first)

	first.Start()
	s.awaitProblem(home, "node_down", "")
	second.KillAgent()
	second.Unplug()
	Await(t, "visitors to be served", smokeTimeout, func() error { return errors.Join(s.visit(floating4, time.Second), s.visit(floating6, time.Second)) })
	second.Plug() // its keeper knows of no other holder
	third := s.awaitHolder(both, second)

	second.Start()
	s.awaitProblem(home, "node_down", "")
	third.PowerOff()
	last := s.awaitHolder(both, third)
	if members, err := home.Members(); err != nil || slices.ContainsFunc(members, func(m Member) bool { return strings.Contains(fmt.Sprint(m), floating4) }) {
		t.Errorf("a node uses the floating address as its own: %+v, %v", members, err)
	}
	last.KillAgentAndKeeper()
	Await(t, "the address of a dead keeper to expire", smokeTimeout, func() error {
		if slices.Contains(s.having(floating4), last) {
			return errors.New("it is still there")
		}
		return nil
	})
}
