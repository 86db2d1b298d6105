package confine

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// A root directory has the image's files and what is given to it, and wherever links of the image lead, it is no place outside. This is also how it is where
// files cannot have another owner.
func TestRoot(t *testing.T) {
	t.Parallel()
	testkit.NeedOverlays(t)
	dir := t.TempDir()
	outside := filepath.Join(dir, "outside")
	for _, name := range []string{"outside", "files/etc", "work/upper/etc", "tmp", "volume", "home"} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range map[string]string{"files/etc/own": "image", "files/etc/passwd": "image", "work/upper/etc/passwd": "ours", "volume/kept": "kept", "home/state": "state"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	link := func(name, to string) {
		if err := os.Symlink(to, filepath.Join(dir, "files", name)); err != nil {
			t.Fatal(err)
		}
	}
	link("srv", "/etc")
	link("data", "../../../etc")
	link("var", "/")
	link("proc", outside)
	link("dev", "/etc")
	link("kernel", "/proc")
	if err := os.WriteFile(filepath.Join(dir, "files/sys"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	r := Root{Files: filepath.Join(dir, "files"), Work: filepath.Join(dir, "work"), Dir: "/srv/app", Tmp: filepath.Join(dir, "tmp"), Keep: []string{filepath.Join(dir, "home")},
		Binds: []Bind{{From: filepath.Join(dir, "volume"), At: "/data/deep"}}}
	if err := os.Chown(r.Tmp, 54321, 54321); err != nil {
		t.Fatal(err)
	}
	made := filepath.Join(dir, "home", "made")
	for _, way := range []string{made, fmt.Sprintf("/proc/%d/root%s", os.Getppid(), made)} {
		asDir, asVolume := r, r
		asDir.Dir, asVolume.Binds = way, []Bind{{From: r.Binds[0].From, At: way}}
		for _, hostile := range []Root{asDir, asVolume} {
			hostile.Work = t.TempDir()
			_, refused := hostile.Make(nil, User{UID: 54321, GID: 54321})
			if _, err := os.Stat(made); err == nil || refused == nil {
				t.Fatalf("%s was made on the machine: %v", way, refused)
			}
		}
	}
	ns, err := r.Make(nil, User{UID: 54321, GID: 54321})
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	err = ownthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return err
		}
		leave, err := Enter(ns)
		if err != nil {
			return err
		}
		defer leave()
		for path, want := range map[string]string{"/etc/own": "image", "/etc/passwd": "ours", "/data/deep/kept": "kept", filepath.Join(dir, "home/state"): "state"} {
			if text, err := os.ReadFile(path); err != nil || string(text) != want {
				t.Errorf("%s: %q, %v", path, text, err)
			}
		}
		for _, path := range []string{"/dev/null", "/proc/self", "/sys/kernel", "/srv/app"} {
			if _, err := os.Stat(path); err != nil {
				t.Error(err)
			}
		}
		if _, err := os.Stat(filepath.Join(dir, "files")); err == nil {
			t.Error("it sees other files of the machine")
		}
		return os.WriteFile("/etc/own", []byte("changed"), 0o644)
	})
	if err != nil {
		t.Error(err)
	}
	if text, _ := os.ReadFile(filepath.Join(dir, "files/etc/own")); string(text) != "image" {
		t.Errorf("the image has changed: %q", text)
	}
	link("elsewhere", outside) // which the image does not have
	link("up", "../../../../.."+outside)
	for _, at := range []string{"/elsewhere/a", "/up/b", "/var", "/kernel"} {
		r.Binds = []Bind{{From: filepath.Join(dir, "volume"), At: at}}
		if ns, err := r.Make(nil, User{UID: 54321, GID: 54321}); err == nil {
			ns.Close()
			t.Errorf("a volume is mounted at %s", at)
		}
	}
	if left, _ := os.ReadDir(outside); len(left) > 0 {
		t.Errorf("something was made outside: %v", left)
	}
	if here, err := os.ReadDir("/"); err != nil || !slices.ContainsFunc(here, func(e os.DirEntry) bool { return e.Name() == "usr" }) {
		t.Errorf("the machine's root directory has gone: %v", err)
	}
}
