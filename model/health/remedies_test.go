package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// copyData gives each of the services a snapshot that all nodes have.
func (s *scene) copyData(services ...string) {
	for _, service := range services {
		snap := s.AddSnapshot(service, state.Snapshot{ID: service, At: modeltest.Epoch})
		snap.Holders = []string{"id-n1", "id-n2", "id-n3"}
		s.S.Snapshots = s.S.Snapshots.Set(snap.Key(), snap)
	}
}

// killNodeOf returns the name of the node.
func (s *scene) killNodeOf(service string) string {
	node := s.S.NodeName(s.Instance(service).Node)
	s.Down(node)
	s.repair()
	return node
}

func (s *scene) nodeDown(remedies map[string][]Remedy) Problem {
	s.seen.Remedies = remedies
	problems := s.problems()
	return problems[slices.IndexFunc(problems, func(p Problem) bool { return p.Code == NodeDown })]
}

func TestRemediesForADeadNode(t *testing.T) {
	t.Parallel()
	db := modeltest.Service("db", "state {}\n"+modeltest.Port)
	web := modeltest.Service("web", `depends_on = ["db"]`)
	scheduled := modeltest.Service("db", "state {\n every = \"10m\"\n copies = 2\n}")
	// Both stores begin on n3, and a further deployment lets them move.
	twoStores := func(copied ...string) func(*scene) string {
		return func(s *scene) string {
			both := db + modeltest.Service("files", "state {}")
			s.Run(both + modeltest.Pin(`db = ["n3"], files = ["n3"]`))
			s.Run(both)
			s.copyData(copied...)
			return s.killNodeOf("db")
		}
	}
	copied := func(s *scene) string { s.copyData("db"); return s.killNodeOf("db") }
	uncopied := func(s *scene) string { return s.killNodeOf("db") }
	server := func(policy string, inSync bool) func(*scene) string {
		return func(s *scene) string {
			s.Cluster = modeltest.NewReplicated(t, policy)
			s.Run(modeltest.CarriedDatabase(policy))
			if inSync {
				s.Sync("n2")
			}
			s.Down("n1")
			return "n1"
		}
	}
	mirror := func(s *scene) (primary string) {
		s.Cluster, primary, _ = modeltest.NewMirrored(t, `take_over = "never"`)
		s.Down(primary)
		return primary
	}
	const takeOver, startNode = "take over their data", "start the node again, because"
	for _, test := range []struct {
		name, model    string
		dies           func(*scene) (node string)
		remedies       string
		nodeSays, hint string
	}{
		{"a spare needs nobody", modeltest.Service("db", ""), uncopied, "", "cannot be reached", doctorHint},
		{"a copy", db + web, copied, "take_over[db]", takeOver, takeOverAllCommand},
		{"no copy", db + web, uncopied, "start_node[db]", startNode, doctorHint},
		{"a copy, but a pin", db + modeltest.Pin(`db = ["n3"]`), copied, "start_node[db]", startNode, doctorHint},
		{"no data, but a pin", modeltest.Service("db", "") + modeltest.Pin(`db = ["n3"]`), uncopied, "start_node[db]", startNode, doctorHint},
		{"scheduled copies", scheduled, copied, "wait[db]", "automatically", doctorHint},
		{"two copies", modeltest.Service("other", ""), twoStores("db", "files"), "take_over[db files]", takeOver, takeOverAllCommand},
		{"one of two copies", modeltest.Service("other", ""), twoStores("db"), "take_over[db] start_node[files]", takeOver, "isonomia status"},
		{"a replica in sync", modeltest.Service("other", ""), server("replicas = 1", true), "wait[pg]", "automatically", doctorHint},
		{"a replica that lags", modeltest.Service("other", ""), server("replicas = 1", false), "take_over[pg]", takeOver, takeOverAllCommand},
		{"a mirror that is left to a person", modeltest.Service("other", ""), mirror, "take_over[mirror-disk]", takeOver, takeOverAllCommand},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, test.model)
			node := test.dies(s)
			remedies := Remedies(config.ParseKnown, s.S, "default", s.seen.Now)
			var got []string
			for _, r := range remedies {
				got = append(got, fmt.Sprintf("%s%v", r.Action, r.Services))
				if !slices.Equal(r.Nodes, []string{node}) || !strings.Contains(r.Message, node) {
					t.Errorf("%+v does not name %s", r, node)
				}
			}
			if strings.Join(got, " ") != test.remedies {
				t.Errorf("got %+v, want %s", remedies, test.remedies)
			}
			if p := s.nodeDown(map[string][]Remedy{"default": remedies}); !strings.Contains(p.Message, test.nodeSays) || p.Hint != test.hint {
				t.Errorf("the node's problem is %+v, want %q and %q", p, test.nodeSays, test.hint)
			}
		})
	}
}

func TestDeadNodeNamesACommandForOneSystemOnly(t *testing.T) {
	t.Parallel()
	s := newScene(t, modeltest.Service("db", "state {}"))
	s.copyData("db")
	s.killNodeOf("db")
	remedies := Remedies(config.ParseKnown, s.S, "default", s.seen.Now)
	if p := s.nodeDown(map[string][]Remedy{"shop": remedies, "blog": nil}); p.Hint != takeOverAllCommand || p.HintSystem != "shop" {
		t.Errorf("with one system: %+v", p)
	}
	if p := s.nodeDown(map[string][]Remedy{"shop": remedies, "default": remedies}); p.Hint != "isonomia status --all" || p.HintSystem != "" {
		t.Errorf("with two systems: %+v", p)
	}
	if p := s.problems()[0]; p.Service != "db" || p.Hint != takeOverAllCommand {
		t.Errorf("the problem of the service: %+v", p)
	}
}
