package installed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

// TestVersions: the link leads to the newest version that is there, and back when that one goes.
func TestVersions(t *testing.T) {
	t.Parallel()
	dir, ctx := t.TempDir(), t.Context()
	m := New(filepath.Join(dir, "marks"), filepath.Join(dir, "links"))
	version := func(id string, settings map[string]string) activate.Instance {
		pkg := filepath.Join(dir, "packages", id)
		if err := os.MkdirAll(pkg, 0o755); err != nil {
			t.Fatal(err)
		}
		return activate.Instance{ID: "n1/" + id, Service: "tools", System: "shop", Type: Type, Attempt: 1, Package: pkg, Settings: settings}
	}
	link := filepath.Join(dir, "links", "shop", "tools")
	leads := func(path, want string, running int) {
		t.Helper()
		if to, _ := os.Readlink(path); filepath.Base(to) != want && (want != "" || to != "") {
			t.Errorf("the link leads to %q, not to %q", to, want)
		}
		if seen, err := m.Observe(ctx); err != nil || len(seen) != running {
			t.Errorf("%d instances are seen, not %d: %v", len(seen), running, err)
		}
	}
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	first, second := version("first", nil), version("second", nil)
	do(m.Start(ctx, first))
	do(m.Start(ctx, second))
	leads(link, "second", 2)
	do(m.Stop(ctx, second)) // a rollback
	leads(link, "first", 1)
	do(m.Start(ctx, second))
	do(m.Stop(ctx, first))
	leads(link, "second", 1)
	do(os.Remove(link))
	leads(link, "", 0)
	do(m.Start(ctx, second))
	forgotten, err := m.marks.Active()
	do(err)
	do(m.Stop(ctx, forgotten[0].Instance()))
	leads(link, "", 0)

	place := filepath.Join(dir, "opt", "tools")
	elsewhere := version("third", map[string]string{"targetDir": place})
	do(os.MkdirAll(place, 0o755))
	if m.Prepare(ctx, elsewhere) == nil {
		t.Error("somebody's directory would be replaced")
	}
	do(os.Remove(place))
	do(m.Start(ctx, elsewhere))
	leads(place, "third", 1)
	do(m.Stop(ctx, elsewhere))
	leads(place, "", 0)
}

func TestTargetOfAnotherSystem(t *testing.T) {
	t.Parallel()
	m := New(t.TempDir(), t.TempDir())
	in := activate.Instance{ID: "n1/a", Service: "tools", System: "shop", Type: Type, Attempt: 1, Package: t.TempDir(), Settings: map[string]string{"targetDir": t.TempDir() + "/tools"}}
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	in.ID, in.System, in.Package = "n1/b", "other", t.TempDir()
	if err := m.Start(t.Context(), in); err == nil || !strings.Contains(err.Error(), "system shop already uses this path") {
		t.Error(err)
	}
}
