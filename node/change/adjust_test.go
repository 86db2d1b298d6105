package change

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// workerSystem is a cluster of three nodes that runs a service called worker.
type workerSystem struct {
	*modeltest.Cluster
	language state.SourceLanguage
}

func newWorkerSystem(t *testing.T, language state.SourceLanguage) workerSystem {
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Image = strings.Repeat("ab", 32)
	return workerSystem{c, language}
}

func (c workerSystem) deploy(version int, counts string) {
	text := fmt.Sprintf("service \"worker\" {\n type = \"process\"\n image = \"worker\"\n %s\n run { command = [\"v%d\"] }\n}\n", counts, version)
	source := modeltest.Source(text)
	source.Format.Language = c.language
	c.Must(c.Plan(text).Commands(diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: state.KindDeploy, By: "ann", Source: source, Packages: map[string]string{"worker": c.Image}, At: modeltest.Epoch})...)
	c.Settle()
}

func (c workerSystem) do(kind string, instances int) (diff.Plan, error) {
	u, err := planChange(c.S, api.PlanRequest{Kind: kind, Services: []string{"worker"}, Instances: instances}, nil)
	if err == nil && !u.same {
		u.draft.ID, u.draft.By, u.draft.At = fmt.Sprint("p", c.Index), "ann", modeltest.Epoch
		c.Must(u.plan.Commands(u.draft)...)
		c.Settle()
	}
	return u.plan, err
}

// running returns the number of running instances on each node that has any, sorted.
func (c workerSystem) running() string {
	byNode := map[string]int{}
	for _, r := range c.S.ServiceInstances("default", "worker") {
		if r.Phase == state.Active {
			byNode[r.Node]++
		}
	}
	return fmt.Sprint(slices.Sorted(maps.Values(byNode)))
}

func TestScaleCountsTheContainersOfAComposeProject(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		language state.SourceLanguage
		counts   string
		to       int
		want     string // "" if it is refused
	}{
		{state.LanguageCompose, "per_node = 2\n exclusive = false", 3, "[3]"},
		{state.LanguageCompose, "per_node = 2\n exclusive = false", 2, "[2]"},
		{state.LanguageCompose, "per_node = 2\n exclusive = false", 1, "[1]"},
		{state.LanguageCompose, "per_node = 2\n exclusive = false", 0, ""},
		{state.LanguageCompose, "", 5, "[5]"},
		{state.LanguageCompose, "", 1000, ""},
		{state.LanguageCompose, "instances = 1", 3, "[1 1 1]"},
		{state.LanguageCompose, "instances = 2", 4, ""},
		{state.LanguageCompose, "instances = 2\n per_node = 2", 6, "[2 2 2]"},
		{state.LanguageCompose, "instances = 2\n per_node = 2", 3, "[1 1 1]"},
		{state.LanguageCompose, `instances = "all"`, 2, ""},
		{state.LanguageHCL, "per_node = 2", 3, "[2 2 2]"},
		{state.LanguageHCL, "", 0, ""},
	} {
		c := newWorkerSystem(t, row.language)
		c.deploy(1, row.counts)
		before := c.running()
		_, err := c.do(state.KindScale, row.to)
		if got := c.running(); (err != nil) != (row.want == "") || got != cmp.Or(row.want, before) {
			t.Errorf("%s with %q, scaled to %d: %s run instead of %q: %v", row.language, row.counts, row.to, got, row.want, err)
		}
	}
}

// A rollback changes the configuration, but neither starts a stopped service nor stops a running one.
func TestRollbackKeepsAServiceStoppedOrRunning(t *testing.T) {
	t.Parallel()
	for _, language := range []state.SourceLanguage{state.LanguageCompose, state.LanguageHCL} {
		for version := 1; version <= 2; version++ {
			for steps, runs := range map[string]bool{"scale deploy stop": false, "deploy stop": false, "scale stop deploy start": true} {
				c := newWorkerSystem(t, language)
				c.deploy(1, "")
				var last diff.Plan
				for step := range strings.FieldsSeq(steps + " rollback") {
					var err error
					if step == "deploy" {
						c.deploy(version, "instances = 2")
					} else if last, err = c.do(step, 3); err != nil {
						t.Fatalf("%s, %s: %s: %v", language, steps, step, err)
					}
				}
				if got := c.running(); runs && got != "[3]" && got != "[1 1 1]" || !runs && got != "[]" {
					t.Errorf("%s, version %d: after %s and a rollback, %s run", language, version, steps, got)
				}
				if !strings.HasPrefix(last.Notes[0], "this goes back to generation ") || !strings.Contains(last.Notes[0], "which ann deployed") {
					t.Errorf("the plan does not name its target: %q", last.Notes)
				}
			}
		}
	}
}

func TestRefusedRunNamesWhatTheJobDoes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		phase state.Phase
		run   state.Run
		want  string
	}{
		{state.Sleeping, state.Run{}, ""},
		{state.Active, state.Run{}, "report is already running"},
		{state.Saving, state.Run{}, "report is saving its data"},
		{state.Restoring, state.Run{}, "report is restoring its data"},
		{state.Restoring, state.Run{Generation: 2}, "report is already running"},
	} {
		var r state.Instance
		r.Service, r.Job, r.Phase, r.Run = "report", true, c.phase, c.run
		got := ""
		if err := checkRun(r); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s, %+v: %q, not %q", c.phase, c.run, got, c.want)
		}
	}
}

func TestHistoryShowsAStopOnADeadNodeAsFailed(t *testing.T) {
	t.Parallel()
	for counts, fails := range map[string]bool{"state {}": true, "instances = 3": false} {
		c := newWorkerSystem(t, state.LanguageHCL)
		c.deploy(1, counts)
		c.Down(c.S.NodeName(c.Instance("worker").Node))
		p, diags := plan.Halting(config.ParseKnown, c.S, c.Intent(1), []string{"worker"}, true)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		c.Must(p.Commands(diff.Draft{ID: "stop", Kind: state.KindStop, Intent: 1, At: modeltest.Epoch})...)
		g, _ := c.S.Generation("default", 2)
		if got := view.HistoryEntry(c.S, g); (got.Outcome == api.OutcomeFailed) != fails {
			t.Errorf("with %q: %+v", counts, got)
		}
	}
}
