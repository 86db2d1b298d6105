package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// drilledShop has the stores db and files, which web uses.
func drilledShop(t *testing.T) (*state.State, drills.DrillScope) {
	t.Helper()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state {}") + modeltest.Service("files", "state {}") + modeltest.Service("apart", "state {}") +
		modeltest.Service("web", `depends_on = ["db", "files"]`) + modeltest.Pin(`db = ["n2"], web = ["n2"], files = ["n1"]`))
	return c.S, drills.ScopeOfDrill(c.S, c.Instance("db").InstanceSpec, query.ApplicationOf(c.S, "default", "db"))
}

func TestWhatADrillLeavesOut(t *testing.T) {
	t.Parallel()
	s, whole := drilledShop(t)
	within := func(disk, memory int64) drills.DrillScope {
		each := map[string]int64{"db": 100 << 20, "files": 100 << 20, "web": 100 << 20}
		return whole.Within(drills.DrillRoom{Node: "n1", Disk: disk << 20, Memory: memory << 20, Data: each, Used: each})
	}
	worker := s.Nodes.At("id-n2")
	worker.Server = false
	withWorker := *s
	withWorker.Nodes = s.Nodes.Set(worker.ID, worker)
	web := s.ServiceInstances("default", "web")[0]
	web.Halted = "ann"
	halted := *s
	halted.Instances = s.Instances.Set(web.Key, web)
	state.Reindex(&halted)
	for _, test := range []struct {
		scope     drills.DrillScope
		want, why string
	}{
		{within(300, 500), "[db files] without []", ""},
		{within(299, 500), "[db files] without [web]", "300 MiB of disk, but n1 has only 299"},
		{within(300, 200), "[db] without [files web]", "of memory"},
		{within(0, 0), "[db] without [files web]", "of disk"},
		{whole.Without(map[string]string{"files": "no runc"}), "[db] without [files web]", "the service needs files"},
		{plan.DrillAllowedOn(whole, &withWorker, worker), "[db] without [files web]", "the node is a worker"},
		{drills.ScopeOfDrill(&halted, whole.Subject, []string{"files", "web"}), "[db files] without [web]", "was not running"},
	} {
		out := drills.JudgeDrill(s, test.scope, drills.DrillFindings{})
		got := fmt.Sprint(out.Stores, " without ", state.SortedKeys(out.LeftOut))
		if got != test.want || !strings.Contains(out.LeftOut["web"], test.why) || len(test.scope.Members())+len(out.LeftOut) != 3 {
			t.Errorf("%s, %v; want %s, %q", got, out.LeftOut, test.want, test.why)
		}
	}
}

func TestWhichFaultsFailADrill(t *testing.T) {
	t.Parallel()
	// A drill is words: SERVICE:FAULT, "outside", and "cramped". "old" is one that passed before the upgrade.
	for records, want := range map[string]string{
		"web:serve":                   "failed [db files] []",
		"files:start web:hindered":    "failed [db files] [web]",
		"files:hindered web:hindered": "passed [db] [files web]",
		"db:hindered web:hindered":    "untried [db files] [web]",
		"web:start outside":           "passed [db files] [web]",
		"files:verify outside":        "failed [db files] []",
		"db:start outside":            "failed [db files] []",
		"outside, web:start outside":  "failed [db files] []",
		"db:verify web:hindered":      "failed [db files] [web]",
		"outside, db:verify cramped":  "untried [db] [files web]",
		"cramped, db:verify cramped":  "failed [db] [files web]",
		"db:damaged cramped":          "failed [db] [files web]",
		"old, web:start, web:start":   "passed [db files] [web]",
		"old, cramped, web:start":     "passed [db files] [web]",
		"old, web:start, , web:start": "failed [db files] []",
		"old, files:verify":           "passed [db] [files]",
		"old, files:damaged":          "failed [db files] []",
		"old, db:verify":              "failed [db files] []",
	} {
		s, whole := drilledShop(t)
		var out drills.DrillOutcome
		for drill := range strings.SplitSeq(records, ",") {
			scope := whole
			var found drills.DrillFindings
			for word := range strings.FieldsSeq(drill) {
				switch service, kind, isFault := strings.Cut(word, ":"); {
				case isFault:
					found.Faults = append(found.Faults, drills.DrillFault{Service: service, Kind: drills.DrillFaultKind(kind), Reason: word, Program: true})
				case word == "outside":
					found.Outside = "example.org"
				case word == "cramped":
					scope = whole.OnlyOwn("no room")
				}
			}
			out = drills.JudgeDrill(s, scope, found)
			record, _ := drills.AfterDrill(state.Drills{}, state.Drill{Verdict: out.Verdict, At: modeltest.Epoch}, nil)
			if drill != "old" {
				record.Baseline = out.Baseline
			}
			s.Drills = s.Drills.Set(whole.Subject.CustodyKey(), record)
		}
		if got := fmt.Sprintf("%s %v %v", out.Verdict, out.Stores, state.SortedKeys(out.LeftOut)); got != want {
			t.Errorf("%s: %s, want %s", records, got, want)
		}
	}
}
