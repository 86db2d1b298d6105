package rebuild

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/raftfsm"
)

func TestPlanReconstruction(t *testing.T) {
	t.Parallel()
	members := map[string]string{"1": "n1", "2": "n2", "3": "n3"}
	for _, c := range []struct {
		name  string
		found surveys
		from  string
		says  string // of the error
		lacks string
	}{
		{"the newest entry", surveys{"1": {Name: "n1", Index: 5, Nodes: members}, "2": {Name: "n2", Index: 9, Nodes: members}, "3": {Name: "n3"}}, "n2", "", ""},
		{"an epoch is newer than any entry", surveys{"1": {Name: "n1", Epoch: 1, Index: 5, Nodes: members}, "2": {Name: "n2", Index: 9, Nodes: members}, "3": {Name: "n3"}}, "n1", "", ""},
		{"who does not answer", surveys{"1": {Name: "n1", Index: 5, Nodes: members}, "2": {Error: "timeout"}, "3": {Name: "n3", Index: 3, Nodes: members}}, "n1", "", "n2"},
		{"a leader", surveys{"1": {Name: "n1", Index: 5, Nodes: members}, "2": {Name: "n2", Leader: "2"}}, "", "nothing is lost", ""},
		{"a leader of a cluster that was rebuilt", surveys{"1": {Name: "n1", Index: 5, Nodes: members, Met: 9}, "2": {Name: "n2", Leader: "2", Met: 9}}, "", "n2 reports that n2 is the leader: the cluster was rebuilt, and is running", ""},
		{"a log", surveys{"1": {Name: "n1", Index: 5, Nodes: members}, "2": {Name: "n2", End: raftfsm.LogEnd{Epoch: 1, Index: 12}}}, "", "n2 still has its raft log", ""},
		{"a log of a former epoch", surveys{"1": {Name: "n1", Epoch: 2, Index: 5, Nodes: members}, "2": {Name: "n2", End: raftfsm.LogEnd{Epoch: 1, Index: 12}}, "3": {Name: "n3"}}, "n1", "", ""},
		{"a worker beside a manager", surveys{"1": {Name: "n1", Index: 5}, "2": {Name: "n2", Index: 5, manager: true}}, "", "n2 would not accept a cluster", ""},
		{"nothing", surveys{"1": {Name: "n1"}}, "", "no node that answers has a journal", ""},
	} {
		r, err := planReconstruction(c.found, "")
		switch {
		case c.says != "":
			if err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: %v", c.name, err)
			}
		case err != nil:
			t.Errorf("%s: %v", c.name, err)
		case r.From != c.from || strings.Join(r.Missing, " ") != c.lacks:
			t.Errorf("%s: from %s, missing %v", c.name, r.From, r.Missing)
		}
	}
}

func TestPlanReconstructionFrom(t *testing.T) {
	t.Parallel()
	found := surveys{"1": {Name: "n1", Index: 9, Digest: "a"}, "2": {Name: "n2", Index: 5, Digest: "b"}, "3": {Name: "n3", Index: 9, Digest: "c"}}
	r, err := planReconstruction(found, "")
	if err != nil || r.From != "n1" || !r.Nodes[2].Conflict || r.Nodes[0].Conflict || r.Nodes[1].Conflict {
		t.Errorf("%+v, %v", r, err)
	}
	for _, name := range []string{"n2", "n3"} {
		if r, err := planReconstruction(found, name); err != nil || r.From != name || r.Digest != found[name[1:]].Digest {
			t.Errorf("from %s: %+v, %v", name, r, err)
		}
	}
	if _, err := planReconstruction(found, "n4"); err == nil || !strings.Contains(err.Error(), "node n4 does not answer") {
		t.Errorf("from a stranger: %v", err)
	}
}
