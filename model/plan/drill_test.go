package plan_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestDrillsRestartNothing(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state {}"))
	p := c.Plan(modeltest.Service("db", "state {\ndrill = \"24h\"\nverify = [\"bin/check\", \"a b\", \"\"]\n}"))
	if got := p.Policies["db"]; len(p.Added)+len(p.Gone) > 0 || got.Drill != 24*time.Hour || fmt.Sprintf("%q", got.Verify.Words()) != `["bin/check" "a b" ""]` {
		t.Errorf("%+v", p)
	}
	for block, want := range map[string]string{`verify = []`: "names no program", `verify = "check"`: "list", `drill = "daily"`: "not a length of time",
		"managed = false\ndrill = \"1h\"": "not managed"} {
		if _, diags := config.ParseKnown(modeltest.Source(modeltest.Service("db", "state {\n"+block+"\n}"))); !strings.Contains(fmt.Sprint(diags), want) {
			t.Errorf("%s: %v", block, diags)
		}
	}
}

func TestWhereADrillRuns(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ workers, db, want string }{
		{"", "n3", "[id-n1 id-n3 id-n2]"},
		{"n2 n3 n4", "n2", "[id-n1 id-n2]"},
		{"n2 n3 n4", "n3", "[id-n1]"}, // n2 may not have the data of db
	} {
		c := modeltest.NewCluster(t, 4)
		c.Upgrade()
		c.Run(modeltest.Service("db", "state {}") + modeltest.Service("app", "depends_on = [\"db\"]\nstate {}") + modeltest.Service("front", `depends_on = ["app"]`) +
			modeltest.Pin(fmt.Sprintf(`app = ["n2"], db = [%q]`, test.db)))
		s := *c.S
		for id, n := range s.Nodes.All() {
			n.Server = !strings.Contains(test.workers, n.Name)
			s.Nodes = s.Nodes.Set(id, n)
		}
		members, _ := drills.DrillMembers(&s, c.Instance("app").InstanceSpec)
		if len(members) != 2 || members[0].Service != "db" {
			t.Fatalf("%+v", members)
		}
		if got := fmt.Sprint(plan.DrillNodes(&s, &s, members, "id-n2")); got != test.want {
			t.Errorf("%+v: %s", test, got)
		}
	}
}

func TestDrillsNoticeAShrink(t *testing.T) {
	t.Parallel()
	var record state.Drills
	drill := func(day int, random bool, rows, reason, kept string) {
		t.Helper()
		var d state.Drill
		record.Begun = state.BegunDrill{Remote: "far", Random: random}
		record, d = drills.AfterDrill(record, state.Drill{Verdict: state.DrillPassed, Backup: fmt.Sprint(day), Taken: modeltest.Epoch.AddDate(0, 0, day), At: modeltest.Epoch.AddDate(1, 0, 0)},
			drills.AmountsOf(state.Snapshot{Size: 5000}, map[string]string{"rows.t": rows, "rows.empty": "0"}))
		if got := record.Remotes["far"].Passed.Backup; d.Reason != reason || (d.Verdict == state.DrillShrunk) != (reason != "") || got != kept {
			t.Errorf("day %d: %s %q, and backup %s is kept", day, d.Verdict, d.Reason, got)
		}
	}
	drill(2, false, "100", "", "2")
	drill(1, true, "0", "", "2") // an older backup may be smaller
	drill(3, false, "60", "", "3")
	drill(5, false, "36", "table t went from 100 to 36 rows", "3") // a slow loss adds up
	drill(4, true, "36", "", "3")
	drill(6, false, "8", "table t went from 100 to 8 rows", "3")
	if record = drills.AcceptShrink(record); drills.Shrink(record) != "" || record.Remotes["far"].Passed.Backup != "6" {
		t.Errorf("%+v", record)
	}
	drill(7, false, "1", "", "7")
	drill(8, false, "0", "table t went from 8 to 0 rows", "7")
	drill(9, false, "", "table t no longer exists (rows before: 8)", "7")
	drill(10, false, "8", "", "10")
}

func TestTheNextDrill(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("db", `state { drill = "24h" }`))
	c.Must(state.SetRemote{Config: state.RemoteConfig{Name: "far", URL: "file:///far", Since: modeltest.Epoch}})
	if next, ok := drills.NextDrill(c.S, modeltest.Epoch); ok {
		t.Errorf("without a copy: %+v", next)
	}
	s, component := *c.S, c.Instance("db").CustodyKey()
	s.Offsite = s.Offsite.Set(state.OffsiteKey("far", component), state.OffsiteCopy{ID: "a"})
	for last, want := range map[state.DrillVerdict]time.Duration{"": 0, state.DrillPassed: 24 * time.Hour, state.DrillFailed: time.Hour, state.DrillUntried: 10 * time.Minute} {
		s.Drills = s.Drills.Set(component, state.Drills{Remotes: map[string]state.RemoteDrills{"far": {Last: state.Drill{Verdict: last, At: modeltest.Epoch}}}})
		if next, ok := drills.NextDrill(&s, modeltest.Epoch); !ok || next.Remote != "far" || next.Due.Sub(modeltest.Epoch) != want {
			t.Errorf("after %q: %v at %v", last, ok, next.Due)
		}
	}
}

func TestDrillWaitsForWALOfItsDatabase(t *testing.T) {
	t.Parallel()
	const started = 10
	for _, k := range []struct {
		until, taken     int // minutes
		superseded, want bool
	}{{9, 11, false, false}, {10, 10, false, true}, {9, 10, true, false}, {12, 12, true, true}} {
		c := modeltest.NewReplicated(t, "")
		if !k.superseded {
			c.AddSnapshot("pg", state.Snapshot{ID: "copy", Archive: state.Archive{Chain: "a", Until: atMinute(k.until)}})
		}
		db := c.Instance("db")
		db.At = atMinute(started)
		c.S.Instances = c.S.Instances.Set(db.Key, db)
		c.S.Offsite = c.S.Offsite.Set(state.OffsiteKey("far", db.Carrier), state.OffsiteCopy{ID: "copy", Taken: atMinute(k.taken)})
		if got := (drills.ScheduledDrill{Subject: db.InstanceSpec, Remote: "far"}).HasCopy(c.S); got != k.want {
			t.Errorf("%+v: %t", k, got)
		}
	}
}

func TestQueuesMayEmpty(t *testing.T) {
	t.Parallel()
	record := state.Drills{Peak: state.Amounts{"bytes": 1 << 20, "rows.orders": 5000, "rows.mails": 3, "rows.jobs": 400},
		Latest: state.Amounts{"bytes": 1 << 19, "rows.orders": 5000, "rows.mails": 0, "rows.jobs": 0}}
	want := func(shrink string) {
		t.Helper()
		if got := drills.Shrink(record); got != shrink {
			t.Errorf("%q, want %q", got, shrink)
		}
	}
	want("table jobs went from 400 to 0 rows")
	if _, err := drills.Exempt(record, "job", true); err == nil || !strings.Contains(err.Error(), "jobs, mails, orders") {
		t.Errorf("a misspelt table: %v", err)
	}
	record, _ = drills.Exempt(record, "jobs", true)
	want("")
	for _, jobs := range []int64{900, 0} {
		record, _ = drills.AfterDrill(drills.AcceptShrink(record), state.Drill{Verdict: state.DrillPassed}, state.Amounts{"bytes": jobs << 10, "rows.orders": 5000, "rows.jobs": jobs})
		want("")
	}
	record.Latest = state.Amounts{"rows.orders": 0, "rows.jobs": 50}
	want("table orders went from 5000 to 0 rows")
	record, _ = drills.Exempt(drills.AcceptShrink(record), "jobs", false)
	record.Latest = state.Amounts{"rows.orders": 0, "rows.jobs": 2}
	want("table jobs went from 50 to 2 rows")
}

func atMinute(n int) time.Time { return time.Date(2030, 1, 1, 0, n, 0, 0, time.UTC) }
