package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWhatFillsADisk(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("web", ""))
	size := budget.Amount{Bytes: 1e9, Inodes: 10_000}
	noBytes, noInodes := budget.Amount{Inodes: 5000}, budget.Amount{Bytes: 3e8}
	files := func(system, service string, kind FilesKind, bytes, inodes int64) ServiceFiles {
		return ServiceFiles{system, service, kind, "/d/" + service, budget.Amount{Bytes: bytes, Inodes: inodes}}
	}
	layer, data := files("default", "web", FilesOfContainer, 2e8, 9000), files("default", "web", FilesOfData, 5e8, 50)
	for name, row := range map[string]struct {
		free  budget.Amount
		files []ServiceFiles
		want  []string // parts of the messages and hints
		lines int
	}{
		"a log beside a larger volume": {noBytes, []ServiceFiles{data, layer}, []string{"outside its volumes take 190.7 MiB of the 953.7 MiB", "--force-recreate", "do not need from /d/web"}, 3},
		"small files":                  {noInodes, []ServiceFiles{data, layer}, []string{"9000 of the 10000 inodes"}, 2},
		"left by a move":               {noBytes, []ServiceFiles{files("default", "web", FilesLeftByMove, 6e7, 1)}, []string{"isonomia gc --service web"}, 2},
		"undeployed":                   {noBytes, []ServiceFiles{files("default", "old", FilesOfData, 9e8, 1)}, []string{"isonomia gc --keep 0 --service old"}, 2},
		"an undeployed host path":      {noBytes, []ServiceFiles{files("default", "old", FilesOfHostPath, 9e8, 1)}, []string{"do not need from /d/old isonomia df"}, 2},
		"nothing of a service":         {noBytes, []ServiceFiles{files("default", "web", FilesOfContainer, 4e7, 1)}, []string{"isonomia df n1"}, 1},
		"a removed service's log":      {noBytes, []ServiceFiles{data, files("default", "old", FilesOfOldLog, 6e7, 1)}, []string{"no longer need to read it isonomia gc --service old"}, 3},
		"logs that help together":      {noBytes, []ServiceFiles{data, files("default", "a", FilesOfOldLog, 3e7, 1), files("default", "b", FilesOfOldLog, 3e7, 1), files("default", "c", FilesOfOldLog, 1e4, 1)}, []string{"gc --service a", "gc --service b"}, 4},
		"a log that does not help":     {noBytes, []ServiceFiles{data, files("default", "old", FilesOfOldLog, 3e7, 1)}, []string{"do not need from /d/web"}, 2},
		"another system":               {noBytes, []ServiceFiles{files("other", "secret", FilesOfContainer, 9e8, 1)}, []string{"isonomia status --all"}, 1},
	} {
		e := problemChecker{s: c.S, seen: Observations{Systems: map[string]Wanted{"default": {}},
			FullDisks: map[string]FullDisk{"id-n1": {budget.FileSystem{Size: size, Free: row.free}, row.files}}}}
		e.checkLiveNode(c.S.Nodes.At("id-n1"), Node{Sick: "disk full: 0 B free"})
		var said string
		for _, p := range e.problems {
			said += p.Message + " " + p.Hint + "\n"
		}
		for _, want := range row.want {
			if !strings.Contains(said, want) || len(e.problems) != row.lines || strings.Contains(said, "secret") {
				t.Errorf("%s: want %d problems with %q, got:\n%s", name, row.lines, want, said)
			}
		}
	}
}

func TestOnlyAContainerThatKeepsRunningIsSuggestedForExec(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("web", ""))
	web := c.Instance("web")
	web.Spec.Launch.Container.Enabled = true
	c.S.Instances = c.S.Instances.Set(web.Key, web)
	for _, row := range []struct {
		seen Instance
		want string
	}{
		{Instance{Running: true}, "isonomia exec web sh"},
		{Instance{Running: true, Trouble: "exited with status 1 (attempt 7)"}, "isonomia run --entrypoint sh web"},
		{Instance{}, "isonomia run --entrypoint sh web"},
	} {
		e := problemChecker{s: c.S, seen: Observations{Instances: map[string]Instance{web.Key: row.seen}}}
		if _, _, command := e.describeFiles(web.Node, ServiceFiles{System: "default", Service: "web", Kind: FilesOfData}); command != row.want {
			t.Errorf("%+v: status suggests %s", row.seen, command)
		}
	}
}

func TestWhatIsNotLiveIsNamedFirst(t *testing.T) {
	c := modeltest.NewCluster(t, 2)
	deployed := modeltest.Service("app", "state {}") + modeltest.Service("moved", "state {}")
	c.Run(deployed + modeltest.Service("removed", "state {}") + modeltest.Pin(`app = ["n1"], removed = ["n1"], moved = ["n2"]`))
	for _, id := range []string{"app-1", "app-2", "removed-1"} {
		service, _, _ := strings.Cut(id, "-")
		c.AddSnapshot(service, state.Snapshot{ID: id})
	}
	c.Run(deployed + modeltest.Pin(`app = ["n1"], moved = ["n2"]`))

	groups, kept := DeletableSnapshots(c.S, "id-n1")
	if len(groups) != 2 || !slices.Equal(groups[0].Trees, []string{"app-1"}) || !slices.Equal(kept, []string{"app-2"}) {
		t.Fatalf("gc can delete %+v, and keeps %v", groups, kept)
	}
	d := FullDisk{Size: budget.Amount{Bytes: 1e9}, Files: []ServiceFiles{groups[0].ServiceFiles, groups[1].ServiceFiles,
		{System: "default", Service: "moved", Kind: FilesOfData}, {System: "default", Service: "app", Kind: FilesOfData, Bytes: 6e8}}}
	for i := range 3 {
		d.Files[i].Bytes = 6e7
	}
	e := problemChecker{s: c.S, seen: Observations{Systems: map[string]Wanted{"default": {}}, FullDisks: map[string]FullDisk{"id-n1": d}}}
	e.checkFullDisk(c.S.Nodes.At("id-n1"))
	var hints []string
	for _, p := range slices.SortedFunc(slices.Values(e.problems), compareProblems) {
		hints = append(hints, p.Hint)
	}
	if want := []string{"isonomia gc --keep 1 --service app", "isonomia gc --service moved", "isonomia gc --keep 0 --service removed", "isonomia df"}; !slices.Equal(hints, want) {
		t.Errorf("status suggests %q, want %q", hints, want)
	}
}

// The other checks read the same cached list of instances.
func TestNamingFilesChangesNoInstance(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("web", ""))
	c.Deploy(strings.Replace(modeltest.Service("web", ""), `"run"`, `"run", "2"`, 1))
	e := problemChecker{s: c.S.Still()}
	e.describeFiles("id-n1", ServiceFiles{System: "default", Service: "web", Kind: FilesOfData})
	if all := e.s.ServiceInstances("default", "web"); len(all) != 2 || all[0].Key == "" || all[1].Key == "" {
		t.Errorf("the instances are now %+v", all)
	}
}
