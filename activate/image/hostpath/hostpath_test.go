package hostpath

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

func TestOnlyUsualSystemLinksAreResolved(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	err := cmp.Or(os.Mkdir(root+"/var", 0o755), os.Mkdir(root+"/sbin", 0o755), os.Symlink("usr/lib", root+"/lib"), os.Symlink("../run", root+"/var/run"),
		os.Symlink("/etc", root+"/var/lock"), os.Symlink("/usr/lib", root+"/srv"))
	testkit.Check(t, err)
	for path, want := range map[string]string{"/lib/modules": "/usr/lib/modules", "/var/run": "/run", "/var/lock/a": "/var/lock/a", "/sbin/a": "/sbin/a", "/srv/a": "/srv/a"} {
		if got := resolveSystemSymlinkUnder(root, path); got != want {
			t.Errorf("%s is resolved to %s, want %s", path, got, want)
		}
	}
}

func TestOnlyNewPathsAreCreated(t *testing.T) {
	t.Parallel()
	root, outside := t.TempDir(), t.TempDir()
	testkit.Check(t, cmp.Or(os.MkdirAll(root+"/apps/present", 0o755), os.Symlink(outside, root+"/apps/link"), os.WriteFile(root+"/apps/file", nil, 0o644)))
	allowed := rights.Allowed{Owners: []string{root + "/apps", root + "/absent"}}
	open := func() *Creator {
		return &Creator{Record: root + "/record"}
	}
	testkit.Check(t, open().NoteMounted("/", root+"/apps/gone/data", root+"/apps/present"))
	ids := IDs{os.Geteuid(), os.Getegid()}
	if ids.UID == 0 {
		ids = IDs{1234, 5678}
	}
	for path, refusal := range map[string]string{
		"apps/wiki/config": "", "apps/present/more": "",
		"apps/gone/data": "has used", "apps/gone": "has used", "apps/gone/data/more": "has used",
		"apps/link/a": "symbolic links", "apps/file/a": "not a directory", "absent/a": "does not exist either", "elsewhere": "does not exist either",
	} {
		path = filepath.Join(root, path)
		checked, created := open().Check(path, allowed), open().Create(path, Owner{ids, ids}, allowed)
		var st syscall.Stat_t
		missing := syscall.Stat(path, &st)
		switch {
		case refusal == "" && (cmp.Or(checked, created, missing) != nil || IDs{int(st.Uid), int(st.Gid)} != ids):
			t.Errorf("%s: %v, %v, %v, owner %d:%d", path, checked, created, missing, st.Uid, st.Gid)
		case refusal != "" && (checked == nil || created == nil || missing == nil || !strings.Contains(created.Error(), refusal)):
			t.Errorf("%s: %v, %v, want %q", path, checked, created, refusal)
		}
	}
}

func TestNoSettingsOfTheMachineAreCreated(t *testing.T) {
	t.Parallel()
	c, allowed := &Creator{Record: t.TempDir() + "/record"}, rights.Allowed{Paths: []string{"/"}}
	for _, path := range []string{"/etc/absent.service.d", "/lib/absent", "/var/absent/a", "/absent", "/tmp/absent/.config", "/tmp/absent/bin"} {
		if err := c.Check(path, allowed); err == nil || !strings.Contains(err.Error(), "settings") {
			t.Errorf("%s: %v", path, err)
		}
	}
	if err := c.Check("/tmp/absent/config", allowed); err != nil {
		t.Error(err)
	}
}
