package health

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestDrainedNodeMayRebootOnceItsDataRunsElsewhere(t *testing.T) {
	t.Parallel()
	s := newScene(t, modeltest.Service("db", "state {}"))
	home := s.Instance("db").Node
	expect := func(want string) {
		t.Helper()
		if got := WhyNotReboot(config.ParseKnown, s.S, s.seen, home); !strings.Contains(got, want) || want == "" && got != "" {
			t.Fatalf("%s: got %q, want %q", s.Where(), got, want)
		}
	}
	s.Drain(s.S.NodeName(home), true)
	expect("still on the node")
	s.Decide()
	for step := 0; s.Instance("db").Phase != state.Active || s.Instance("db").Node == home; step++ {
		if expect("still on the node"); step == 50 {
			t.Fatal("db does not move")
		}
		all := s.S.SystemInstances("default")
		s.Advance(all[step%len(all)])
	}
	s.repair()
	expect("")

	s.seen.Nodes[s.Instance("db").Node] = Node{Silent: true}
	expect("would have no leader")
	s.seen.Leader = ""
	expect("has no leader")
}
