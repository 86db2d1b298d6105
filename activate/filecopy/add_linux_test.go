package filecopy

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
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
	dir := dirWith(t, tempFileNameFor("d")+"/ "+tempFileNameFor("f"))
	if err := Add(archive("d/ f"), rootOf(t, dir)); err != nil || list(dir, "") != "d/ f:f" {
		t.Errorf("%s, %v", list(dir, ""), err)
	}
}

func TestAddReplacesNothing(t *testing.T) {
	dir := t.TempDir()
	root := rootOf(t, dir)
	named := func(text string) error {
		return createViaNamedTempFile(root, "f", &tar.Header{Name: "f", Mode: 0o600}, strings.NewReader(text))
	}
	testkit.Check(t, named("first"))
	for i, err := range []error{named("second"), Add(archive("f"), root), Add(archive("f/"), root)} {
		if !errors.Is(err, fs.ErrExist) || list(dir, "") != "f:first" {
			t.Errorf("%d: %s, %v", i, list(dir, ""), err)
		}
	}
}
