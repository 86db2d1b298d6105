package content

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

// A damaged object counts as healed also if another fetch brought it, between the reading and the healing of a check.
func TestHealedByAnotherFetch(t *testing.T) {
	t.Parallel()
	stores, dir := newStores(t, stateOf("a", "b")), t.TempDir()
	here, err := snapshotstore.Open(dir, snapshotstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer here.Close()
	stores["a"].cfg.Objects = here
	pkg := treetest.Put(t, stores["b"].cfg.Objects, map[string]string{"f": "content"})
	if err := stores["a"].Fetch(t.Context(), pkg); err != nil {
		t.Fatal(err)
	}
	pack := filepath.Join(dir, "packs", "00000001.open")
	b, err := os.ReadFile(pack)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(pack, b, 0o600); err != nil {
		t.Fatal(err)
	}
	problems, err := here.Check(t.Context())
	if err != nil || len(problems) != 1 {
		t.Fatalf("%v, %v", problems, err)
	}
	if got := describe(here, problems[0]); strings.Contains(got, "healed") {
		t.Errorf("before the fetch: %s", got)
	}
	if err := stores["a"].Fetch(t.Context(), pkg); err != nil {
		t.Fatal(err)
	}
	if got := describe(here, problems[0]); !strings.HasSuffix(got, "healed from other nodes") {
		t.Errorf("after the fetch: %s", got)
	}
}
