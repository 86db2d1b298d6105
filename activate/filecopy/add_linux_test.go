package filecopy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"testing"
	"testing/iotest"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func rootOf(t *testing.T, dir string) *os.Root {
	root, err := os.OpenRoot(dir)
	testkit.Check(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

// watcher is called for each write.
type watcher func()

func (w watcher) Write(b []byte) (int, error) {
	w()
	return len(b), nil
}

func TestAddShowsNoPartialFile(t *testing.T) {
	dir := t.TempDir()
	watched := io.TeeReader(iotest.OneByteReader(archive("d/ d/file")), watcher(func() {
		if got := list(dir, ""); got != "" && got != "d/" && got != "d/ d/file:d/file" {
			t.Fatalf("a crash would leave %s", got)
		}
	}))
	testkit.Check(t, Add(watched, rootOf(t, dir)))
	if info, err := os.Stat(dir + "/d/file"); err != nil || info.Mode() != 0o755 || info.ModTime().Unix() != 0 {
		t.Errorf("%+v, %v", info, err)
	}
}

func TestAddRemovesWhatACrashLeft(t *testing.T) {
	temp := func(name string) string { return fmt.Sprintf("%s%.12x", tempPrefix, sha256.Sum256([]byte(name))) }
	dir := dirWith(t, temp("d")+"/ "+temp("f"))
	if err := Add(archive("d/ f"), rootOf(t, dir)); err != nil || list(dir, "") != "d/ f:f" {
		t.Errorf("%s, %v", list(dir, ""), err)
	}
}

func TestAddReplacesNothing(t *testing.T) {
	dir := t.TempDir()
	root, read := rootOf(t, dir), 0
	appears := io.TeeReader(iotest.OneByteReader(archive("f")), watcher(func() { // after Add has looked, and while it reads the content
		if read++; read == 513 {
			testkit.Check(t, root.WriteFile("f", []byte("first"), 0o600))
		}
	}))
	for i, err := range []error{Add(appears, root), Add(archive("f"), root), Add(archive("f/"), root)} {
		if !errors.Is(err, fs.ErrExist) || list(dir, "") != "f:first" {
			t.Errorf("%d: %s, %v", i, list(dir, ""), err)
		}
	}
}

func TestAddKeepsToItsDirectory(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	testkit.Check(t, errors.Join(os.Symlink(outside, dir+"/link"), os.Mkdir(dir+"/d", 0o700)))
	for _, entries := range []string{"link/f", "link/ link/f", "../f"} {
		if err := Add(archive(entries), rootOf(t, dir)); err == nil || list(outside, "") != "" {
			t.Errorf("%s: %s, %v", entries, list(outside, ""), err)
		}
	}
	testkit.Check(t, Add(archive("d/ d/f"), rootOf(t, dir)))
	if info, err := os.Stat(dir + "/d"); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("an existing directory was changed: %+v, %v", info, err)
	}
}
