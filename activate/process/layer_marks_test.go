package process

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestCopyOfALayerHidesWhatTheContainerDeleted(t *testing.T) {
	t.Parallel()
	old, copied, outside := t.TempDir(), t.TempDir(), t.TempDir()
	for _, layer := range []string{old, copied} {
		testkit.Check(t, os.MkdirAll(filepath.Join(layer, "upper/etc"), 0o755))
		testkit.Check(t, os.WriteFile(filepath.Join(layer, "upper/etc/hosts"), nil, 0o644))
	}
	if HasWrittenToLayer(activate.Instance{LayerDir: old}) {
		t.Error("the files of a start count as written")
	}
	if err := unix.Setxattr(filepath.Join(old, "upper/etc"), "trusted.overlay.opaque", []byte("y"), 0); err != nil {
		t.Skip("needs root:", err)
	}
	testkit.Check(t, unix.Mknod(filepath.Join(old, "upper/deleted\xff"), unix.S_IFCHR, 0))
	want, err := LayerMarks(old)
	testkit.Check(t, err)
	testkit.Check(t, SetLayerMarks(copied, want))
	if got, err := LayerMarks(copied); len(want) != 2 || !reflect.DeepEqual(got, want) || !HasWrittenToLayer(activate.Instance{LayerDir: copied}) {
		t.Errorf("the copy has the marks %q, want %q: %v", got, want, err)
	}
	testkit.Check(t, os.Symlink(outside, filepath.Join(copied, "upper/link")))
	if SetLayerMarks(copied, []LayerMark{{Path: []byte("link/file")}}) == nil {
		t.Error("a mark was set behind a link that leaves the layer")
	}
}
