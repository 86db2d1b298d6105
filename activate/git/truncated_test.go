package git

import (
	"errors"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/statetest"
)

func TestTruncatedIsRefused_Long(t *testing.T) {
	t.Parallel()
	in, m := instance(t), New(t.TempDir())
	if err := m.Create(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	dir, err := m.Source(in, true)
	blob, err2 := git(t.Context(), dir, "hash-object", "-w", "config")
	_, err3 := git(t.Context(), dir, "update-index", "--add", "--cacheinfo", "100644,"+strings.TrimSpace(blob)+",loose")
	tree, err4 := git(t.Context(), dir, "write-tree")
	_, err5 := git(t.Context(), dir, "tag", "tree", strings.TrimSpace(tree))
	if err := errors.Join(err, err2, err3, err4, err5); err != nil {
		t.Fatal(err)
	}
	statetest.RefusesTruncated(t, m, in, "objects/pack/*", "objects/??/*", "refs/heads/main", "refs/tags/tree")
}
