package node

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// noLeak is a deferred check that a test leaves no goroutine behind, but for the two that end by their own deadlines:
// waitsForKeeper, and a probe of memberlist's whose Shutdown does not wait for it.
func noLeak(t *testing.T) func() {
	before := goleak.IgnoreCurrent()
	return func() {
		goleak.VerifyNone(t, before, waitsForKeeper, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
	}
}

// waitsForKeeper is the goroutine that waits for a keeper's end, which the race detector delays.
var waitsForKeeper = goleak.IgnoreAnyFunction("github.com/isonomia-mesh/isonomia/activate/keeper.spawn.func1")

// A script may connect to a shared port, on any node, as soon as its deployment has ended.
func TestSharedPortIsOpenWhenTheDeploymentEnds(t *testing.T) {
	defer noLeak(t)()
	n1 := startNode(t, "n1", nil)
	n2, n3 := startNode(t, "n2", n1), startNode(t, "n3", n1)
	defer func() { n3.stop(); n2.stop(); n1.stop() }()
	for round := range 3 { // a new name gets a new number
		port := 3000 + round
		n1.submit(strings.ReplaceAll(echoModel(t, "n2", "1"), "tcp", "tcp"+strconv.Itoa(round)), nil)
		for _, err := range n1.Watch(t.Context(), "", 0) {
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range []*testNode{n3, n1} {
			conn, err := net.Dial("tcp", net.JoinHostPort(n.fsm.State().Nodes.At(n.id.ID).Host, strconv.Itoa(port)))
			if err != nil {
				t.Fatalf("round %d, on %s: %v", round, n.cfg.Name, err)
			}
			conn.Close()
		}
	}
}

func TestSharedPort_Long(t *testing.T) {
	defer noLeak(t)()
	n1 := startNode(t, "n1", nil)
	n2, n3 := startNode(t, "n2", n1), startNode(t, "n3", n1)
	defer func() { n3.stop(); n2.stop(); n1.stop() }()
	addr := func(n *testNode, port int) string {
		return net.JoinHostPort(n.fsm.State().Nodes.At(n.id.ID).Host, strconv.Itoa(port))
	}
	reaches := func(via, at *testNode, port int, version string) {
		t.Helper()
		text := strings.Repeat("x", 300_000)
		await(t, 30*time.Second, func() string {
			greeting, answer, err := echo(addr(via, port), text)
			host := at.fsm.State().Nodes.At(at.id.ID).Host
			if err != nil || greeting != host+" "+version || answer != text+"\n300000 bytes" {
				return fmt.Sprintf("through %s, to %s at %s: %q, %d bytes, %v", via.cfg.Name, at.cfg.Name, host, greeting, len(answer), err)
			}
			return ""
		})
	}
	// The first shared number is 3000; a stranger has it on n3.
	stranger, err := net.Listen("tcp", addr(n3, 3000))
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	n1.deploy(echoModel(t, "n2", "1"), nil)
	for _, via := range []*testNode{n2, n1} {
		reaches(via, n2, 3000, "1")
	}
	strangerIsListed(t, n1, n3)

	// It goes away: the port is answered on n3 too.
	stranger.Close()
	reaches(n3, n2, 3000, "1")
	if got := n3.noted("shared-port"); len(got) != 2 || !strings.HasSuffix(got[1], "answered here again") {
		t.Errorf("events: %q", got)
	}

	// The instance comes to where a relay was, with a client on the relay, and goes on to the next.
	kept, err := net.Dial("tcp", addr(n1, 3000))
	if err != nil {
		t.Fatal(err)
	}
	defer kept.Close()
	n3.deploy(echoModel(t, "n1", "2"), nil)
	for _, via := range []*testNode{n1, n2, n3} {
		reaches(via, n1, 3000, "2")
	}
	n2.deploy(echoModel(t, "n3", "3"), nil)
	for _, via := range []*testNode{n1, n2, n3} {
		reaches(via, n3, 3000, "3")
	}
	for _, n := range []*testNode{n1, n2, n3} {
		if got := n.noted("start-failed"); len(got) > 0 {
			t.Errorf("%s: %q", n.cfg.Name, got)
		}
		for of, o := range n.agent.Observed() {
			if o.Trouble != "" {
				t.Errorf("%s: %s: %s", n.cfg.Name, of, o.Trouble)
			}
		}
	}
}

// strangerIsListed looks at how n3 says, to n1, that somebody else has the port.
func strangerIsListed(t *testing.T, n1, n3 *testNode) {
	t.Helper()
	await(t, 30*time.Second, func() string {
		ports, err := n1.Ports(t.Context())
		if err != nil {
			return err.Error()
		}
		for _, p := range ports {
			if p.Scope == "shared" && p.Resource == "ports" && slices.Equal(p.NotAnswering, []string{"n3"}) {
				return ""
			}
		}
		return fmt.Sprintf("%+v", ports)
	})
	s, err := n1.Status(t.Context(), "default", false)
	if err != nil || len(s.NotAnswering) != 1 {
		t.Fatalf("%q, %v", s.NotAnswering, err)
	}
	contains(t, s.NotAnswering[0], "n3 does not answer shared port 3000 (echo.tcp)", "pid ")
	if got := n3.noted("shared-port"); len(got) != 1 || !strings.Contains(got[0], "not answered here") {
		t.Errorf("events: %q", got)
	}
}
