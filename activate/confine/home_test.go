package confine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// fakeGroup is the files of a cgroup v2 that findParentCgroup reads.
type fakeGroup struct {
	controllers string
	hasProcess  bool
	topmost     bool // the root of the kernel's hierarchy, and not that of a namespace
}

func (g fakeGroup) write(t *testing.T, dir string) {
	t.Helper()
	files := map[string]string{"cgroup.controllers": g.controllers, "cgroup.procs": ""}
	if g.hasProcess {
		files["cgroup.procs"] = "7\n"
	}
	if !g.topmost {
		files["cgroup.events"] = ""
	}
	for name, text := range files {
		testkit.Check(t, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
}

func TestFindHome(t *testing.T) {
	t.Parallel()
	kernel := func(controllers string) fakeGroup { return fakeGroup{controllers, true, true} }
	empty := func(controllers string) fakeGroup { return fakeGroup{controllers: controllers} }
	busy := func(controllers string) fakeGroup { return fakeGroup{controllers: controllers, hasProcess: true} }
	const all = "cpuset cpu io memory pids"
	for name, c := range map[string]struct {
		path        []fakeGroup // from the mount down to the agent's own group
		home        int         // its index in path
		controllers string
	}{
		"systemd has given cpu to nobody yet":       {[]fakeGroup{kernel(all), empty("memory pids"), busy("memory pids")}, 1, "cpu memory pids"},
		"Raspberry Pi OS":                           {[]fakeGroup{kernel("cpu io pids"), empty("pids"), busy("pids")}, 1, "cpu pids"},
		"a kernel without pids":                     {[]fakeGroup{kernel("cpu memory"), empty("memory"), busy("memory")}, 1, "cpu memory"},
		"all controllers are in version 1":          {[]fakeGroup{kernel(""), empty(""), busy("")}, 2, ""},
		"an init that uses no groups":               {[]fakeGroup{kernel(all)}, 0, "cpu memory pids"},
		"a container whose root has its processes":  {[]fakeGroup{busy(all)}, 0, ""},
		"a container with systemd":                  {[]fakeGroup{empty(all), empty("pids"), busy("pids")}, 1, "cpu memory pids"},
		"a group on the way has a process":          {[]fakeGroup{kernel(all), busy(all), empty(""), busy("")}, 0, "cpu memory pids"},
		"a container's root has one more than ours": {[]fakeGroup{busy(all), empty("pids"), busy("pids")}, 1, "pids"},
	} {
		dir, dirs := t.TempDir(), []string{}
		for _, group := range c.path {
			dir = filepath.Join(dir, "group")
			dirs = append(dirs, dir)
			group.write(t, dir)
		}
		if got, err := findParentCgroup(dir); err != nil || got.dir != dirs[c.home] || strings.Join(got.controllers, " ") != c.controllers {
			t.Errorf("%s: got %+v, want %s with %q", name, got, dirs[c.home], c.controllers)
		}
	}
}
