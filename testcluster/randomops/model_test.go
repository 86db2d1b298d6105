package randomops

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// told is a step of a story about web, which has the volume orders and the directory files. Before step N of a story, a
// running web writes record N to both. A story's first step is step 2, after web was deployed in version 1.
type told struct {
	outcomes      []Outcome
	during        Records
	lasting       Records
	version       Version // that runs afterwards; 0 if web does not run
	orders, files Records
	snapshots     bool
	killed        bool
	process       Process
}

func web(v Version) Project { return Project{Web: {Version: v, Mounts: []Data{"files", "orders"}}} }

func typed(v Verb) []Outcome { return []Outcome{{Verb: v, File: web(1)}} }

func failed(v Verb) []Outcome { return []Outcome{{Command{Verb: v, File: web(1)}, true}} }

func up(v Version) []Outcome { return []Outcome{{Verb: Up, File: web(v)}} }

func flawed(f Flaw) []Outcome {
	return []Outcome{{Command{Verb: Up, File: web(1).withFlaw(Web, 2, f)}, true}}
}

func sees(outcomes []Outcome, v Version, records ...int) told {
	return told{outcomes: outcomes, version: v, orders: records, files: records}
}

func (s told) withSnapshots() told {
	s.snapshots = true
	return s
}

func (s told) whileWriting(records ...int) told {
	s.during = records
	return s
}

// thenWriting adds records that the process which answers has written.
func (s told) thenWriting(records ...int) told {
	s.during, s.lasting = s.during.plus(records), records
	return s
}

func (s told) withKill() told {
	s.killed = true
	return s
}

func (s told) restarted() told {
	s.process = "another"
	return s
}

func (s told) withOrders(records ...int) told {
	s.orders = records
	return s
}

func judge(story []told) error {
	m, runs := NewModel(Site{Nodes: 1}), false
	for i, s := range append([]told{sees(up(1), 1)}, story...) {
		r := Report{Outcomes: s.outcomes, During: map[Data]Records{"orders": s.during, "files": s.during},
			Lasting: map[Data]Records{"orders": s.lasting, "files": s.lasting}, Killed: s.killed}
		if runs {
			r.Before = map[Data]Records{"orders": {i + 1}, "files": {i + 1}}
		}
		if runs = s.version != 0; runs {
			r.Seen = map[Service]Answer{Web: {Version: s.version, Process: s.process, Records: map[Data]Records{"orders": s.orders, "files": s.files}}}
		}
		if s.snapshots {
			r.Snapshotted = map[Data]Cause{"orders": ByOther, "files": ByOther}
		}
		var err error
		if m, err = m.After(r); err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return nil
}

// TestModel gives each story a right and a wrong last step.
func TestModel(t *testing.T) {
	saved := []told{sees(typed(Snapshot), 1, 2), sees(typed(Backup), 1, 2, 3), sees(typed(Restart), 1, 2, 3, 4)}
	updated := []told{sees(typed(Snapshot), 1, 2), sees(up(2), 2, 2, 3)}
	for name, c := range map[string]struct {
		story        []told
		right, wrong told
		finding      string
	}{
		"a write during a restart": {nil, sees(typed(Restart), 1, 2, 20).whileWriting(20), sees(typed(Restart), 1, 2).whileWriting(20), "lacks the records [20]"},
		"a failed restore":         {saved, sees(failed(Restore), 1, 2, 3, 4, 5), sees(failed(Restore), 1, 2, 3), "lacks the records [4-5]"},
		"an old backup":            {saved, sees(typed(RestoreFromBackup), 1, 2, 3), sees(typed(RestoreFromBackup), 1, 2), "lacks the records [3]"},
		"a restore without effect": {saved, sees(typed(Restore), 1, 2, 3), sees(typed(Restore), 1, 2, 3, 4, 5), "[4-5], which must be gone"},
		"an automatic snapshot": {[]told{saved[0], sees(typed(Restart), 1, 2, 3).withSnapshots()},
			sees(typed(Restore), 1, 2, 3), sees(typed(Restore), 1, 2, 3, 4), "[4], which must be gone"},
		"a backup after down": {[]told{sees(typed(Backup), 1, 2), sees(typed(Down), 0), sees(typed(Backup), 0), sees(up(1), 1, 2, 3)},
			sees(typed(RestoreFromBackup), 1, 2, 3), sees(typed(RestoreFromBackup), 1, 2), "lacks the records [3]"},
		"a deleted directory":    {[]told{sees(typed(DownVolumes), 0)}, sees(up(1), 1, 2).withOrders(), sees(up(1), 1), "./files lacks the records [2]"},
		"a volume that returns":  {[]told{sees(typed(DownVolumes), 0)}, sees(up(1), 1, 2).withOrders(), sees(up(1), 1, 2), "orders has the records [2]"},
		"the update's snapshot":  {updated, sees(typed(RollbackWithState), 1, 2, 3), sees(typed(RollbackWithState), 1, 2), "lacks the records [3]"},
		"a rollback's version":   {updated, sees(typed(Rollback), 1, 2, 3, 4), sees(typed(Rollback), 2, 2, 3, 4), "web v2"},
		"a service that is gone": {nil, sees(typed(Restart), 1, 2), sees(typed(Restart), 0), "web does not run"},
		"a restart after a stop": {[]told{sees(typed(Stop), 0)}, sees(typed(Restart), 1, 2), sees(typed(Restart), 0), "web does not run"},
		"a service that stays":   {nil, sees(typed(Stop), 0), sees(typed(Stop), 1, 2), "web runs, and must not"},
		"a write after a restore": {saved, sees(typed(Restore), 1, 2, 3, 21).whileWriting(20).thenWriting(21),
			sees(typed(Restore), 1, 2, 3).whileWriting(20).thenWriting(21), "lacks the records [21]"},
		"gc after down":               {[]told{sees(typed(Down), 0), sees(typed(GC), 0)}, sees(up(1), 1, 2), sees(up(1), 1), "lacks the records [2]"},
		"a write to a failed version": {nil, sees(flawed(Crashes), 1, 2, 20).whileWriting(20), sees(flawed(Crashes), 1, 2).whileWriting(20), "lacks the records [20]"},
		"a failed version that stays": {nil, sees(flawed(IsAborted), 1, 2), sees(flawed(IsAborted), 2, 2), "web v2"},
		"the way back":                {nil, sees(flawed(Migrates), 1, 2).whileWriting(20), sees(flawed(Migrates), 1).whileWriting(20), "lacks the records [2]"},
		"a killed restore":            {saved, sees(failed(Restore), 1, 2, 3).withKill(), sees(failed(Restore), 1, 2).withKill(), "lacks the records [3"},
		"half of a killed rollback":   {updated, sees(failed(RollbackWithState), 1, 2, 3).withKill(), sees(failed(RollbackWithState), 1, 2, 3, 4).withKill(), "[4], which must be gone"},
		"a needless restart":          {nil, sees(up(2), 2, 2).restarted(), sees(up(1), 1, 2).restarted(), "web was restarted"},
		"either order of two ups":     {nil, sees(slices.Concat(up(2), up(3)), 2, 2), sees(slices.Concat(up(2), up(3)), 1, 2), "web v1"},
	} {
		if err := judge(append(slices.Clip(c.story), c.right)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := judge(append(slices.Clip(c.story), c.wrong)); err == nil || !strings.Contains(err.Error(), c.finding) {
			t.Errorf("%s: the model finds %v, want %q", name, err, c.finding)
		}
	}
}

func TestRollbackReachesDataBehindAProcess(t *testing.T) {
	site := Site{Language: HCL, Nodes: 1}
	first := Project{Web: {Version: 1, Mounts: []Data{"sessions"}}, DB: {Version: 1, Mounts: []Data{shelf}}}
	seen := func(v Version, records ...int) map[Service]Answer {
		return map[Service]Answer{Web: {Version: v, Records: map[Data]Records{"sessions": nil}}, DB: {Version: 1, Records: map[Data]Records{shelf: records}}}
	}
	m := NewModel(site)
	for _, r := range []Report{
		{Outcomes: []Outcome{{Verb: Up, File: first}}, Seen: seen(1)},
		{Outcomes: []Outcome{{Verb: Up, File: first.withVersion(Web, 2)}}, Before: map[Data]Records{shelf: {1}}, Seen: seen(2, 1)},
	} {
		var err error
		if m, err = m.After(r); err != nil {
			t.Fatal(err)
		}
	}
	if !m.MustSucceed([]Command{{Verb: RollbackWithState}}, Outage{}) {
		t.Error("the model lets the rollback of a new package fail")
	}
	rollback := Report{Outcomes: typed(RollbackWithState), Before: map[Data]Records{shelf: {2}}, Seen: seen(1, 1)}
	if _, err := m.After(rollback); err != nil {
		t.Error(err)
	}
	rollback.Seen = seen(1, 1, 2)
	if _, err := m.After(rollback); err == nil {
		t.Error("the model accepts a record that the new web has written through db")
	}
}

func TestSeedsDrawEveryFailure(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range uint64(100) {
		site, steps := Draw(seed)
		for _, s := range steps {
			if s.Kill != nil {
				drawn[fmt.Sprint(site.Language, site.Nodes, s.Kill.Victim)] = true
			}
			for _, c := range s.Commands {
				if service, ok := c.Flawed(); ok {
					drawn[fmt.Sprint(site.Language, site.Nodes, c.File[service].Flaw)] = true
				}
			}
		}
	}
	if languages, sizes, failures := 2, 2, 6; len(drawn) != languages*sizes*failures {
		t.Errorf("100 seeds draw only %v", drawn)
	}
}

func TestSeedsRepeatAndDrawEveryVerb(t *testing.T) {
	drawn, overlaps := map[Verb]bool{}, false
	for seed := range uint64(30) {
		_, steps := Draw(seed)
		if _, again := Draw(seed); !reflect.DeepEqual(steps, again) {
			t.Errorf("seed %d draws other steps the second time", seed)
		}
		for _, s := range steps {
			if s.Fill == nil {
				drawn[s.Commands[0].Verb], overlaps = true, overlaps || len(s.Commands) > 1
			}
		}
	}
	if faults := 3; len(drawn) != len(habits)+faults || !overlaps {
		t.Errorf("30 seeds draw only %v; overlaps: %v", drawn, overlaps)
	}
}

func TestSeedsFillEveryKindOfDisk(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range uint64(100) {
		site, steps := Draw(seed)
		if site.Language == HCL {
			continue
		}
		f := steps[slices.IndexFunc(steps, func(s Step) bool { return s.Fill != nil })].Fill
		drawn[fmt.Sprint(site.Nodes, site.FileSystem, f.Inodes, f.Data == "")] = true
	}
	if len(drawn) != 16 {
		t.Errorf("100 seeds draw only %v", drawn)
	}
}
