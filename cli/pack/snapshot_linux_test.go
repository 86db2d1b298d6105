package pack

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestSnapshotHasPipesAndHoles(t *testing.T) {
	t.Parallel()
	content := make([]byte, 100*holeSize)
	content[3*holeSize+1] = 1
	content[readSize+holeSize] = 2
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := errors.Join(w.WriteHeader(&tar.Header{Name: "pickup", Typeflag: tar.TypeFifo, Mode: 0o620}),
		w.WriteHeader(&tar.Header{Name: "sparse", Mode: 0o600, Size: int64(len(content)), PAXRecords: map[string]string{userAttributes + "tag": "red"}}))
	if _, failed := w.Write(content); errors.Join(err, failed, w.Close()) != nil {
		t.Fatal(err, failed)
	}
	dir := t.TempDir()
	if err := Snapshot(bytes.NewReader(archive.Bytes()), dir); err != nil {
		t.Fatal(err)
	}
	if pipe, err := os.Lstat(filepath.Join(dir, "pickup")); err != nil || pipe.Mode() != os.ModeNamedPipe|0o620 {
		t.Errorf("the pipe is %v: %v", pipe, err)
	}
	var st syscall.Stat_t
	got, err := os.ReadFile(filepath.Join(dir, "sparse"))
	if err = errors.Join(err, syscall.Stat(filepath.Join(dir, "sparse"), &st)); err != nil || !bytes.Equal(got, content) || st.Blocks*512 > 4*holeSize {
		t.Errorf("the file has %d bytes in %d sectors: %v", len(got), st.Blocks, err)
	}
	tag := make([]byte, 3)
	if _, err := syscall.Getxattr(filepath.Join(dir, "sparse"), "user.tag", tag); !errors.Is(err, syscall.ENOTSUP) && string(tag) != "red" {
		t.Errorf("its attribute is %q: %v", tag, err)
	}
	if err := Snapshot(io.LimitReader(&archive, 10*holeSize), t.TempDir()); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("an archive that was cut gives %v", err)
	}
}
