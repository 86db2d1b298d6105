package plan_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
)

func TestPlanNamesChangesOfProtection(t *testing.T) {
	t.Parallel()
	c := withNotes(t, "")
	for policy, want := range map[string]string{
		"copies = 2\nevery = \"1h\"": "copies changed from 1 to 2; every changed from never to 1h; take_over changed from never to 2m",
		"offsite = false":            "offsite changed from true to false",
		"keep = 1\nkeep_daily = 7":   "keep changed from 10 to 1; keep_daily changed from 0 to 7",
		`drill = "24h"`:              "drill changed from never to 24h",
	} {
		changes := c.Plan(modeltest.Service("notes", "state {\n"+policy+"\n}")).Changes
		if len(changes) != 1 || changes[0].Action != diff.ActChange || !changes[0].PolicyOnly || strings.Join(changes[0].Reasons, "; ") != want {
			t.Errorf("%s: %+v, want %s", policy, changes, want)
		}
	}
	changes := c.Plan(modeltest.Service("notes", "state { managed = false }")).Changes
	if len(changes) != 1 || changes[0].PolicyOnly || !strings.Contains(strings.Join(changes[0].Reasons, "; "), "no longer has managed data") {
		t.Errorf("with a restart: %+v", changes)
	}
}
