package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestCopiesMissing(t *testing.T) {
	t.Parallel()
	type steps = []func(*modeltest.Cluster)
	now := modeltest.Epoch.Add(time.Hour)
	var last state.Snapshot
	taken := func(ago time.Duration, size int64) func(*modeltest.Cluster) {
		return func(c *modeltest.Cluster) {
			last = c.AddSnapshot("db", state.Snapshot{ID: fmt.Sprint(c.Index), At: now.Add(-ago), Size: size})
		}
	}
	old, young := taken(10*time.Minute, 1), taken(time.Second, 1)
	copied := func(c *modeltest.Cluster) {
		c.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: last.Key(), ID: last.ID}}})
	}
	down := func(c *modeltest.Cluster) { c.Fenced("n2") }
	removed := func(c *modeltest.Cluster) { c.Must(state.RemoveNode{ID: "id-n2"}) }
	full := func(c *modeltest.Cluster) {
		c.S = plan.WithNodes(c.S, func(n state.Node) state.Node { n.Sick = "full"; return n }, "id-n2")
	}
	const few, unfetched = "the cluster has too few nodes; add a node, or lower the copies setting", "warning: n2 has not fetched the snapshot"
	for name, k := range map[string]struct {
		nodes int
		steps steps
		want  string
	}{
		"no snapshot":        {2, nil, "warning: only snapshots are copied to other nodes, and no snapshot is scheduled; set every to an interval such as 1h"},
		"nor a second node":  {1, nil, "info: " + few},
		"being copied":       {2, steps{old, copied, young}, ""},
		"large":              {2, steps{taken(10*time.Minute, 10<<30)}, ""},
		"mended":             {2, steps{old, young, copied}, ""},
		"never copied":       {2, steps{old, young}, unfetched},
		"many missed":        {2, steps{old, copied, young, young, young, young, young}, unfetched},
		"holder down":        {2, steps{old, copied, down}, ""},
		"taken while down":   {2, steps{down, old}, "warning: n2 is down"},
		"full disk":          {2, steps{full, young}, "warning: n2 accepts no snapshots (full)"},
		"another has room":   {3, steps{full, young}, ""},
		"holder removed":     {2, steps{old, copied, down, removed}, "warning: " + few},
		"a site of one node": {1, steps{old}, "info: " + few},
	} {
		c := modeltest.NewCluster(t, k.nodes)
		c.Upgrade()
		c.Run(modeltest.Service("db", "state { copies = 2 }") + modeltest.Pin(`db = ["n1"]`))
		for _, step := range k.steps {
			step(c)
		}
		got := ""
		for _, p := range Problems(c.S, Observations{Now: now, Leader: "id-n1", Systems: map[string]Wanted{"default": {}}}) {
			if _, why, _ := strings.Cut(p.Message, ": "); p.Code == CopiesMissing {
				got += string(p.Severity) + ": " + why
			}
		}
		if got != k.want {
			t.Errorf("%s: %q, want %q", name, got, k.want)
		}
	}
}

func TestCopiesBeforeFirstSnapshot(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		nodes        int
		policy, sick string
		severity     Severity
		inItsMessage string
	}{
		"too few nodes":        {2, "copies = 3\nevery = \"24h\"", "", Warning, "too few nodes"},
		"scheduled":            {2, "copies = 2\nevery = \"24h\"", "", Info, "is due at"},
		"default":              {2, "second_copy = true", "", "", ""},
		"default on one node":  {1, "second_copy = true", "", "", ""},
		"default without room": {2, "second_copy = true", state.SickFull, Warning, "no other manager node has enough free disk space"},
	} {
		c := modeltest.NewCluster(t, k.nodes)
		c.Upgrade()
		c.Run(modeltest.Service("db", "state {\n"+k.policy+"\n}") + modeltest.Pin(`db = ["n1"]`))
		c.S = plan.WithNodes(c.S, func(n state.Node) state.Node { n.Sick = k.sick; return n }, "id-n2")
		var got Problem
		for _, p := range Problems(c.S, Observations{Now: c.Instance("db").At.Add(time.Hour), Leader: "id-n1", Systems: map[string]Wanted{"default": {}}}) {
			if p.Code == CopiesMissing {
				got = p
			}
		}
		if got.Severity != k.severity || !strings.Contains(got.Message, k.inItsMessage) {
			t.Errorf("%s: %s %q", name, got.Severity, got.Message)
		}
	}
}

func TestFailingSecondCopyIsAWarning(t *testing.T) {
	t.Parallel()
	for more, want := range map[string]Severity{"": Warning, "copies = 2": Warning} {
		c := modeltest.NewCluster(t, 2)
		c.Upgrade()
		c.Run(modeltest.Service("db", "state {\nsecond_copy = true\n"+more+"\n}"))
		var got Severity
		for _, p := range Problems(c.S, Observations{Now: c.Instance("db").At.Add(time.Hour + time.Minute), Leader: "id-n1", Systems: map[string]Wanted{"default": {}}}) {
			if p.Code == SnapshotOverdue {
				got = p.Severity
			}
		}
		if got != want {
			t.Errorf("with %q: %q, want %q", more, got, want)
		}
	}
}
