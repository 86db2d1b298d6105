package health

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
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

func TestOnlyARunningContainerIsSuggestedForExec(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("web", ""))
	web := c.Instance("web")
	web.Spec.Launch.Container.Enabled = true
	c.S.Instances = c.S.Instances.Set(web.Key, web)
	for isRunning, want := range map[bool]string{true: "isonomia exec web sh", false: "isonomia df"} {
		e := problemChecker{s: c.S, seen: Observations{Instances: map[string]Instance{web.Key: {Running: isRunning}}}}
		if _, _, command := e.describeFiles(ServiceFiles{System: "default", Service: "web", Kind: FilesOfData}); command != want {
			t.Errorf("running: %t: status suggests %s", isRunning, command)
		}
	}
}

// The other checks read the same cached list of instances.
func TestNamingFilesChangesNoInstance(t *testing.T) {
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("web", ""))
	c.Deploy(strings.Replace(modeltest.Service("web", ""), `"run"`, `"run", "2"`, 1))
	e := problemChecker{s: c.S.Still()}
	e.describeFiles(ServiceFiles{System: "default", Service: "web", Kind: FilesOfData})
	if all := e.s.ServiceInstances("default", "web"); len(all) != 2 || all[0].Key == "" || all[1].Key == "" {
		t.Errorf("the instances are now %+v", all)
	}
}
