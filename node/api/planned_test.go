package api

import (
	"testing"
	"time"
)

func TestGCKeepsToItsPlan(t *testing.T) {
	t.Parallel()
	old := CollectedState{Service: "db", Node: "n1"}
	plan := &GC{States: []CollectedState{old, {Service: "files", Node: "n2", Last: true, Erased: true}}, Snapshots: []DroppedSnapshot{{Service: "db", Generation: 1, ID: "a"}}}
	for c, want := range map[CollectedState]bool{
		old: true,
		{Service: "db", Node: "n1", At: time.Unix(1, 0)}: false,
		{Service: "db", Node: "n2"}:                      false,
		{Service: "db", Node: "n1", Last: true}:          false,
		{Service: "db", Node: "n1", Damaged: true}:       false,
	} {
		if plan.Allows(c) != want || !(*GC)(nil).Allows(c) {
			t.Errorf("%+v: want %t", c, want)
		}
	}
	for _, c := range []struct {
		snapshot DroppedSnapshot
		takenOn  string
		want     bool
	}{
		{plan.Snapshots[0], "", true},
		{DroppedSnapshot{Service: "db", Generation: 1, ID: "other data"}, "", false},
		{DroppedSnapshot{Service: "db", Generation: 2}, "n1", false},
		{DroppedSnapshot{Service: "files", Generation: 2}, "n2", true},
		{DroppedSnapshot{Service: "files", Generation: 2}, "", false},
	} {
		if plan.AllowsSnapshot(c.snapshot, c.takenOn) != c.want {
			t.Errorf("%+v", c)
		}
	}
}

func TestRemovalKeepsToItsPlan(t *testing.T) {
	t.Parallel()
	from := func(generation uint64, p *Promotion) Removal {
		return Removal{States: []RemovedState{{Service: "db", Generation: generation, Promotion: p}}}
	}
	inSync := from(0, &Promotion{Node: "n2"})
	for name, c := range map[string]struct {
		plan, now Removal
		refused   bool
	}{
		"the same":               {from(3, nil), from(3, nil), false},
		"a newer snapshot":       {from(3, nil), from(4, nil), false},
		"taken over meanwhile":   {from(3, nil), Removal{}, false},
		"another whole replica":  {inSync, from(0, &Promotion{Node: "n3"}), false},
		"an older snapshot":      {from(3, nil), from(2, nil), true},
		"the replica is gone":    {inSync, from(9, nil), true},
		"the replica lags":       {inSync, from(0, &Promotion{Node: "n2", Unproven: true}), true},
		"a service has arrived":  {Removal{}, from(3, nil), true},
		"the node is back":       {Removal{}, Removal{Up: true}, true},
		"a second holder is off": {Removal{}, Removal{Lost: []DataCopy{{Kind: CopySnapshot, Generation: 1}}}, true},
	} {
		if why := c.now.Beyond(&c.plan); (why != "") != c.refused || c.now.Beyond(nil) != "" {
			t.Errorf("%s: %q", name, why)
		}
	}
}
