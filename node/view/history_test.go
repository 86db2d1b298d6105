package view

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func serviceWithWord(name, word string) string {
	return fmt.Sprintf("service %q {\n type = \"process\"\n run {\n command = [\"run\", %q]\n env = { WORD = %[2]q }\n}\n}\n", name, word)
}

func TestGenerationDiff(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	same := modeltest.Service("mover", "") + modeltest.Service("same", "")
	c.Run(same + serviceWithWord("web", "canary-1") + modeltest.Service("old", "") + modeltest.Pin(`web = ["n2"], mover = ["n1"], old = ["n1"]`))
	c.Run(same + serviceWithWord("web", "canary-2") + modeltest.Service("new", "") + modeltest.Pin(`web = ["n2"], new = ["n1"], mover = ["n3"]`))
	c.Down("n1") // which is no reason for what happened before
	g, _ := c.S.Generation("default", 2)
	diff := GenerationDiff(c.S, g, 10)
	const want = "[{move mover n3 n1 []  false <nil> false  } {start new n1  []  false <nil> false  } {stop old n1  []  false <nil> false  } {restart web n2  [its command changed env WORD changed]  false <nil> false  }]"
	if got := fmt.Sprint(diff.Changes); got != want || diff.Summary != "1 added, 1 replaced, 1 moved, 1 removed" {
		t.Errorf("%s: %s", diff.Summary, got)
	}
	if short := GenerationDiff(c.S, g, 1); len(short.Changes) != 1 || short.Omitted != 3 || short.Summary != diff.Summary {
		t.Errorf("with a limit: %+v", short)
	}
}

func TestDiffOfATrimmedHistory(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	for i := range state.MaxIntents + 5 {
		c.Run(serviceWithWord("web", fmt.Sprint(i)))
	}
	oldest := true
	for _, g := range c.S.Gens.All() {
		if diff := GenerationDiff(c.S, g, 1); (diff == nil) != oldest || !oldest && !strings.Contains(diff.Summary, "1 replaced") {
			t.Errorf("generation %d: %+v", g.Number, diff)
		}
		oldest = false
	}
}

// Clients show a continued generation as succeeded.
func TestFailedMoveIsNotContinued(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("web", ""))
	g := state.Generation{System: "default", Number: 7, Intent: 1, Kind: state.KindAdapt, Failure: "web failed on n2"}
	if e := HistoryEntry(c.S, g); e.Outcome != "failed" || e.Continued {
		t.Errorf("%+v", e)
	}
}
