package confine

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/storepath"
)

func TestStoreLeavesTheMachineAlone(t *testing.T) {
	testkit.NeedNamespaces(t)
	with := func(name string) string {
		dir := t.TempDir()
		testkit.Check(t, os.WriteFile(filepath.Join(dir, name), nil, 0o644))
		return dir
	}
	closures, own := []string{with("a"), with("b")}, with("own")
	for at, also := range map[string]string{own: "own", "/isonomia-absent/store": storepath.RootLink + own + "/own"} {
		err := ownthread.Run(func() error {
			leave, err := func() {}, unix.Unshare(unix.CLONE_FS)
			if err == nil {
				leave, err = visit(func() error { return unix.Unshare(unix.CLONE_NEWNS) })
			}
			if err != nil {
				return err
			}
			defer leave()
			if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
				return err
			}
			err = mountNixStore(at, closures)
			for _, name := range []string{"a", "b", also} {
				_, missing := os.Stat(filepath.Join(at, name))
				err = cmp.Or(err, missing)
			}
			if err := os.WriteFile(filepath.Join(at, "a"), nil, 0o644); !errors.Is(err, unix.EROFS) {
				t.Errorf("a write in %s: %v", at, err)
			}
			return err
		})
		if err != nil {
			t.Errorf("%s: %v", at, err)
		}
	}
	for _, path := range []string{"/isonomia-absent", own + "/a", own + "/" + storepath.RootLink} {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the machine has %s", path)
		}
	}
}
