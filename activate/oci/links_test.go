package oci

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// addFiles makes a link for each word "name>target", and an empty file for each other word.
func addFiles(t *testing.T, dir, words string) {
	t.Helper()
	for word := range strings.FieldsSeq(words) {
		name, target, isLink := strings.Cut(word, ">")
		file := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(file), 0o755)
		if err == nil && isLink {
			err = os.Symlink(target, file)
		} else if err == nil {
			err = os.WriteFile(file, nil, 0o644)
		}
		testkit.Check(t, err)
	}
}

// addFilesToLayer is addFiles for what an earlier start of a container has left.
func addFilesToLayer(t *testing.T, layer, words string) {
	t.Helper()
	upper := filepath.Join(layer, "upper")
	addFiles(t, upper, words)
	err := filepath.WalkDir(upper, func(path string, _ fs.DirEntry, err error) error {
		return cmp.Or(err, os.Lchown(path, DiskBase, DiskBase))
	})
	testkit.Check(t, err)
}

func TestMountPointsAreResolved(t *testing.T) {
	image, volume := t.TempDir(), t.TempDir()
	addFiles(t, image, "var/run>../run run/shm>/dev/shm top>/ up>../../.. devices>dev loop>loop fds>/proc/self/fd/7/../../../../srv data/covered>/")
	addFiles(t, volume, "top>.. app>/srv")
	const refused = ""
	for _, c := range []struct{ at, dir, want string }{
		{"/var/run/app", "/var/run", "/run/app"}, {"/var/run/shm", "/", "/dev/shm"}, {"/up/srv", "/top", "/srv"},
		{"/data/app/x", "/", "/srv/x"}, {"/data/covered", "/", "/data/covered"}, {"/proc/meminfo", "/", "/proc/meminfo"},
		{"/top", "/", refused}, {"/data/top", "/", refused}, {"/devices", "/", refused}, {"/top/proc", "/", refused}, {"/loop", "/", refused},
		{"/srv", "/fds", refused}, {"/srv", "/devices/fd/7", refused},
	} {
		s := &specs.Spec{Root: &specs.Root{Path: image}, Process: &specs.Process{Cwd: c.dir}, Mounts: []specs.Mount{bindMount(volume, "/data"), kernelFSMount("tmpfs", c.at)}}
		err := resolveMountPointSymlinks(s)
		if got := s.Mounts[1].Destination; (err != nil) != (c.want == refused) || err == nil && got != c.want {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
}

func TestLinksOfAnImageLeadNoRuntimeOutside(t *testing.T) {
	testkit.NeedOverlays(t)
	runtimes, err := Installed()
	if err == nil {
		err = testRuntime(runtimes[0], t.TempDir())
	}
	if err != nil {
		testkit.Missing(t, "containers: %v", err)
	}
	outside := t.TempDir()
	for _, dir := range []string{filepath.Dir(outside), outside} { // the runtime writes as the container's root
		testkit.Check(t, os.Chmod(dir, 0o777))
	}
	for _, c := range []struct{ image, layer, volume, mountAgainAt, refusal string }{
		{image: "dev>OUTSIDE"},
		{image: "dev>../../../../../..OUTSIDE proc>OUTSIDE sys>OUTSIDE"},
		{image: "dev proc sys"},
		{image: "dev/pts>OUTSIDE dev/shm>OUTSIDE dev/ptmx>OUTSIDE/ptmx"},
		{image: "var/run>/run", mountAgainAt: "/var/run/app"},
		{image: "data>/", volume: "dev>OUTSIDE", mountAgainAt: "/data", refusal: "nothing can be mounted at /data"},
		{layer: "dev>OUTSIDE proc>OUTSIDE sys>OUTSIDE tmp>OUTSIDE .dockerenv>OUTSIDE/file"},
		{layer: "dev/pts>OUTSIDE dev/ptmx>OUTSIDE/ptmx proc sys"},
		{layer: "volume>OUTSIDE data>../../../../../..OUTSIDE", mountAgainAt: "/data/app"},
		{layer: "data>/", volume: "dev>OUTSIDE", mountAgainAt: "/data", refusal: "nothing can be mounted at /data"},
	} {
		for _, runtime := range runtimes {
			root, err := makeTrialRootFS(filepath.Join(t.TempDir(), trialDir))
			testkit.Check(t, err)
			volume := root.Binds[0].From
			addFiles(t, root.Files, strings.ReplaceAll(c.image, "OUTSIDE", outside))
			addFiles(t, volume, strings.ReplaceAll(c.volume, "OUTSIDE", outside))
			addFilesToLayer(t, root.Layer, strings.ReplaceAll(c.layer, "OUTSIDE", outside))
			if c.mountAgainAt != "" {
				root.Binds = append(root.Binds, confine.Bind{From: volume, At: c.mountAgainAt, Volume: true})
			}
			err = runTrialInRoot(runtime, root)
			if (err != nil) != (c.refusal != "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s with %+v: %v", runtime, c, err)
			}
			if made, _ := os.ReadDir(outside); len(made) > 0 {
				t.Fatalf("%s with %+v has made %v outside the container", runtime, c, made)
			}
		}
	}
}
