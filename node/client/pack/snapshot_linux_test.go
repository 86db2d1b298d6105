package pack

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestSnapshotHasPipesAndHoles(t *testing.T) {
	t.Parallel()
	content := make([]byte, 100*sparseBlockSize)
	content[3*sparseBlockSize+1] = 1
	content[readBufferSize+sparseBlockSize] = 2
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := errors.Join(w.WriteHeader(&tar.Header{Name: "pickup", Typeflag: tar.TypeFifo, Mode: 0o620}),
		w.WriteHeader(&tar.Header{Name: "sparse", Mode: 0o600, Size: int64(len(content)), PAXRecords: map[string]string{userXattrPrefix + "tag": "red"}}))
	if _, failed := w.Write(content); errors.Join(err, failed, w.Close()) != nil {
		t.Fatal(err, failed)
	}
	dir := t.TempDir()
	testkit.Check(t, UnpackSnapshot(bytes.NewReader(archive.Bytes()), dir, func(note string) { t.Error(note) }))
	if pipe, err := os.Lstat(filepath.Join(dir, "pickup")); err != nil || pipe.Mode() != os.ModeNamedPipe|0o620 {
		t.Errorf("the pipe is %v: %v", pipe, err)
	}
	var st syscall.Stat_t
	got, err := os.ReadFile(filepath.Join(dir, "sparse"))
	if err = errors.Join(err, syscall.Stat(filepath.Join(dir, "sparse"), &st)); err != nil || !bytes.Equal(got, content) || st.Blocks*512 > 4*sparseBlockSize {
		t.Errorf("the file has %d bytes in %d sectors: %v", len(got), st.Blocks, err)
	}
	tag := make([]byte, 3)
	if _, err := syscall.Getxattr(filepath.Join(dir, "sparse"), "user.tag", tag); !errors.Is(err, syscall.ENOTSUP) && string(tag) != "red" {
		t.Errorf("its attribute is %q: %v", tag, err)
	}
	if err := UnpackSnapshot(io.LimitReader(&archive, 10*sparseBlockSize), t.TempDir(), func(note string) { t.Error(note) }); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("an archive that was cut gives %v", err)
	}
}

func TestSnapshotLeavesOutWhatCannotBeMade(t *testing.T) {
	t.Parallel()
	dir, outside, long := t.TempDir(), t.TempDir(), strings.Repeat("n", 300)
	kept := []*tar.Header{{Name: "out", Typeflag: tar.TypeSymlink, Linkname: outside}, {Name: "a\n\xff", Mode: 0o6755}, {Name: "closed/"},
		{Name: "closed/again", Typeflag: tar.TypeLink, Linkname: "a\n\xff"}}
	leftOut := []*tar.Header{{Name: "null", Typeflag: tar.TypeChar, Devmajor: 1, Devminor: 3}, {Name: "out/file"}, {Name: "../file"}, {Name: "out"},
		{Name: long + "/"}, {Name: long + "/file"}, {Name: "link", Typeflag: tar.TypeLink, Linkname: long + "/file"}}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, h := range append(append(kept, leftOut...), &tar.Header{Name: "last"}) {
		testkit.Check(t, w.WriteHeader(h))
	}
	var notes []string
	if err := UnpackSnapshot(&archive, dir, func(text string) { notes = append(notes, text) }); err != nil || len(notes) != len(leftOut) {
		t.Errorf("%v, with the notes %q", err, notes)
	}
	if err := os.Chmod(filepath.Join(dir, "closed"), 0o700); err != nil {
		t.Error(err)
	}
	for name, mode := range map[string]os.FileMode{"closed/again": 0o755, "last": 0} {
		if info, err := os.Lstat(filepath.Join(dir, name)); err != nil || info.Mode() != mode {
			t.Errorf("%s is %v: %v", name, info, err)
		}
	}
	for _, beside := range []string{outside, filepath.Dir(dir)} {
		if _, err := os.Lstat(filepath.Join(beside, "file")); err == nil {
			t.Errorf("a file was made in %s", beside)
		}
	}
}
