package git

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestTruncatedIsRefused_Long(t *testing.T) {
	t.Parallel()
	in, m := instance(t), New(t.TempDir())
	testkit.Check(t, m.Create(t.Context(), in))
	dir, err := m.Source(in, true)
	blob, err2 := git(t.Context(), dir, "hash-object", "-w", "config")
	_, err3 := git(t.Context(), dir, "update-index", "--add", "--cacheinfo", "100644,"+strings.TrimSpace(blob)+",loose")
	tree, err4 := git(t.Context(), dir, "write-tree")
	_, err5 := git(t.Context(), dir, "tag", "tree", strings.TrimSpace(tree))
	testkit.Check(t, err, err2, err3, err4, err5)
	statetest.RefusesTruncated(t, m, in, "objects/pack/*", "objects/??/*", "refs/heads/main", "refs/tags/tree")
}
