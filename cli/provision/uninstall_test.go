package provision

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestPlanRemoval(t *testing.T) {
	t.Parallel()
	member := func(id, status, role string) api.Member {
		return api.Member{ID: id, Name: id, Status: status, Role: role}
	}
	self, other, asItIs := member("a", "alive", "leader"), member("b", "alive", "voter"), func(*Facts) {}
	const plain = "Leaves:false Last:false} <nil>"
	for _, c := range []struct {
		change  func(*Facts)
		members []api.Member
		want    string
	}{
		{asItIs, []api.Member{self, other}, "Leaves:true"},
		{asItIs, []api.Member{self, member("b", "failed", "follower")}, "Leaves:true"},
		{asItIs, []api.Member{self, member("b", "left", "voter")}, "Last:true"},
		{asItIs, []api.Member{self, member("b", "alive", "worker")}, "last manager"},
		{asItIs, []api.Member{member("a", "failed", "voter"), other}, "cannot hand over"},
		{asItIs, []api.Member{member("a", "removed", "voter"), other}, plain},
		{asItIs, []api.Member{other}, "cannot reach"},
		{asItIs, nil, "cannot reach"},
		{func(f *Facts) { f.Runs = false }, nil, "cannot reach"},
		{func(f *Facts) { f.Runs, f.Enabled = false, false }, nil, plain},
		{func(f *Facts) { f.Name = "c" }, []api.Member{self}, "node c, not a"},
		{func(f *Facts) { f.Maintains = false }, []api.Member{self, other}, "does not support this command"},
		{func(f *Facts) { f.KeepData = "why" }, []api.Member{self, other}, "not deleted: why"},
	} {
		m := &machine{Name: "a", facts: Facts{Name: "a", NodeID: "a", Cluster: "c", Runs: true, Enabled: true, Maintains: true}}
		c.change(&m.facts)
		r, err := planUninstall(m, clusterInfo{"c", c.members}, true)
		if got := fmt.Sprintf("%+v %v", r, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v in %+v: got %s, want %s", m.facts, c.members, got, c.want)
		}
	}
}
