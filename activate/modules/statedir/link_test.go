package statedir

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestLinkStaysWithin(t *testing.T) {
	t.Parallel()
	allowed, outside := t.TempDir(), t.TempDir()
	if err := errors.Join(os.Symlink(outside, allowed+"/out"), os.Symlink(allowed, allowed+"/in"), os.WriteFile(outside+"/file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	out := Link{allowed + "/out/file", []string{allowed}}
	if err := errors.Join(out.Set("x"), out.Remove()); !errors.Is(err, ErrNotAllowed) {
		t.Errorf("a link that leads out: %v", err)
	}
	if _, err := os.ReadFile(outside + "/file"); err != nil {
		t.Error(err)
	}
	in := Link{allowed + "/in/deep/site", []string{allowed}}
	if err := errors.Join(in.Set("x"), in.Set("y")); err != nil {
		t.Fatal(err)
	}
	if to, err := os.Readlink(allowed + "/deep/site"); to != "y" {
		t.Errorf("%q, %v", to, err)
	}
}

// TestPlaceOfAProcess has the directory that a process of the same name has left, with a link where the agent would keep the state.
func TestPlaceOfAProcess(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root has services with users of their own")
	}
	p, fill := Place(t.TempDir()), func(dir string) error { return os.Mkdir(dir, 0o700) }
	if err := errors.Join(os.Chown(string(p), 54321, 54321), os.Symlink(t.TempDir(), p.keep())); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{p.Make(fill), p.Open(), p.Delete()} {
		if err == nil || !strings.Contains(err.Error(), "belongs to user 54321") {
			t.Error(err)
		}
	}
	if err := errors.Join(os.Remove(p.keep()), p.Make(fill), p.Open()); err != nil {
		t.Errorf("an empty one: %v", err)
	}
}
