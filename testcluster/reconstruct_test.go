//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// switchOnUnready is PowerOn for a node that cannot become ready alone.
func (n *Node) switchOnUnready(t *testing.T) {
	t.Helper()
	n.c.observer.Fault(n.Name, "power on")
	if err := n.machine.switchOn(n.Name); err != nil {
		t.Fatal(err)
	}
	n.Launch()
}

// awaitJournals awaits that every node has written down what its State is.
func awaitJournals(t *testing.T, c *Cluster) {
	t.Helper()
	Await(t, "journals of what is settled", smokeTimeout, func() error {
		for _, n := range c.Nodes() {
			s, err := n.Status()
			if err != nil {
				return err
			}
			file, err := os.Stat(filepath.Join(n.DataDir(), "journal.state"))
			if err != nil {
				return err
			}
			for _, i := range s.Instances {
				if i.Since.After(file.ModTime()) {
					return fmt.Errorf("%s wrote at %v and %s became %s at %v", n.Name, file.ModTime(), i.Service, i.Phase, i.Since)
				}
			}
		}
		return nil
	})
}

// TestReconstruct_Long: the raft directories of all nodes are deleted. The cluster goes on from a journal, with the same manifest
// and without a restart. With ISONOMIA_SOAK it does so with 200 services on five nodes.
//
//soak:large
func TestReconstruct_Long(t *testing.T) {
	nodes, services := soak.Pick(3, 5, 5), soak.Pick(12, 30, 200)
	c := real(t, nodes)
	m := Random(services, 2, 1)
	deployed(t, c.Node(0).Deploy(m))
	before := c.AwaitSettled(smokeTimeout, 1)
	if r := cli(t, c.Node(0), "reconstruct", "--yes"); r.Code != ExitFailed || !strings.Contains(r.Stderr, "nothing is lost") {
		t.Errorf("with a leader: exit %d, %s%s", r.Code, r.Stdout, r.Stderr)
	}
	awaitJournals(t, c)
	starts := countStarts(c)
	for _, n := range c.Nodes() {
		n.KillAgent()
		if err := os.RemoveAll(filepath.Join(n.DataDir(), "raft")); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes() {
		n.Launch()
	}
	at := c.Node(2)
	awaitSurveyed(t, at)
	if r := cli(t, at, "reconstruct", "--yes"); r.Code != 0 || strings.Contains(r.Stdout+r.Stderr, "do not answer") {
		t.Fatalf("reconstruct: exit %d, %s%s", r.Code, r.Stdout, r.Stderr)
	}
	for _, n := range []*Node{at, c.Node(1)} { // whose operator did not see the end of it
		if r := cli(t, n, "reconstruct", "--yes"); r.Code != ExitFailed || !strings.Contains(r.Stderr, "the cluster was rebuilt, and is running") {
			t.Errorf("once more, on %s: exit %d, %s%s", n.Name, r.Code, r.Stdout, r.Stderr)
		}
	}
	after := c.AwaitSettled(smokeTimeout, 1)
	c.AwaitMembers(nodes)
	if r := c.Node(1).Deploy(m); r.Code != 0 || after.Generation != 1 {
		t.Errorf("the same model on generation %d: exit %d, %s%s", after.Generation, r.Code, r.Stdout, r.Stderr)
	} else if s := c.AwaitSettled(smokeTimeout, 1); s.Generation != 1 {
		t.Errorf("the same model made generation %d", s.Generation)
	}
	if n := countStarts(c); n != starts || len(after.Instances) != len(before.Instances) {
		t.Errorf("%d processes were started, %d instances of %d", n-starts, len(after.Instances), len(before.Instances))
	}
	deployed(t, c.Node(1).Deploy(m.WithVersion("2")))
	settledAnswers(t, c, 2, "2")
}

// awaitSurveyed awaits that a node which would rebuild the cluster has an answer of every member, as its operator would.
func awaitSurveyed(t *testing.T, at *Node) {
	t.Helper()
	Await(t, "what every member has", smokeTimeout, func() error {
		r, err := at.api.Reconstruct(t.Context(), api.ReconstructRequest{})
		if err == nil && len(r.Missing) > 0 {
			err = fmt.Errorf("missing: %v", r.Missing)
		}
		return err
	})
}

func countStarts(c *Cluster) (n int) {
	for _, e := range c.Observer().Events() {
		if e.Kind == EventStart {
			n++
		}
	}
	return n
}
