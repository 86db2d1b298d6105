package snapshotstore

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestExtend(t *testing.T) {
	s, err := Open(t.TempDir(), Options{})
	check(t, err)
	defer func() { _ = s.Close() }()
	file := func(name, text string, then error) func(io.Writer) error {
		return func(w io.Writer) error {
			out := tar.NewWriter(w)
			header := out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(text))})
			_, err := io.WriteString(out, text)
			return errors.Join(header, err, out.Close(), then)
		}
	}
	var info StateInfo
	keys := [][32]byte{{1}, {1}, {2}}
	for i, step := range [][2]string{{"d/a", "kept"}, {"d/b", "old"}, {"d/b", "new"}} {
		if info, err = s.Extend(t.Context(), info.Root, &keys[i], file(step[0], step[1], nil)); err != nil {
			t.Fatal(err)
		}
	}
	dir := filepath.Join(t.TempDir(), "out")
	_, err = s.RestoreState(t.Context(), info.Root, dir, RestoreOptions{})
	a, _ := os.ReadFile(dir + "/d/a")
	b, _ := os.ReadFile(dir + "/d/b")
	if err = errors.Join(err, s.CheckKeys(t.Context(), info.Root, keys[2])); err != nil || string(a)+string(b) != "keptnew" {
		t.Errorf("%q, %q, %v", a, b, err)
	}
	if _, err := s.Extend(t.Context(), info.Root, &keys[2], file("c", "whole", os.ErrInvalid)); !errors.Is(err, os.ErrInvalid) {
		t.Errorf("a writer that fails after its archive: %v", err)
	}
}
