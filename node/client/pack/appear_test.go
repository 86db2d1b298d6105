package pack

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A directory is there once it is complete, and nothing is written over.
func TestAppear(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	dir := filepath.Join(parent, "out")
	fill := func(work string) error { return os.WriteFile(filepath.Join(work, "a"), nil, 0o600) }
	if err := Appear(dir, func(work string) error { return errors.Join(fill(work), errors.New("no")) }); err == nil {
		t.Error("a failure was not told")
	}
	if left, err := os.ReadDir(parent); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	if err := Appear(dir, fill); err != nil {
		t.Error(err)
	}
	if err := Appear(dir, fill); err == nil {
		t.Error("written over what there is")
	}
}
