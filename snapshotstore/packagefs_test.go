package snapshotstore

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

func TestPackageFS(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	long := strings.Repeat("SELECT 1;\n", 100_000) // several chunks
	info, err := s.PutTree(ctxb, files(t, map[string]string{"m/long": long, "m/empty": "", "m/up": "->../Top", "Top": "top", "link": "->m", "loop": "->loop"}))
	check(t, err)
	fsys, err := s.PackageFS(ctxb, info.Root)
	check(t, err)
	for name, want := range map[string]string{"m/long": long, "m/empty": "", "link/up": "top"} {
		if got, err := fs.ReadFile(fsys, name); err != nil || string(got) != want {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
	if list, err := fs.ReadDir(fsys, "link"); err != nil || len(list) != 3 || list[2].Type() != fs.ModeSymlink {
		t.Errorf("%v, %v", list, err)
	}
	for _, name := range []string{"none", "Top/a", "loop"} {
		if _, err := fs.Stat(fsys, name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
