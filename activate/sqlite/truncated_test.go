package sqlite

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestTruncatedIsRefused(t *testing.T) {
	t.Parallel()
	in, m := instance(t, "CREATE TABLE big AS SELECT randomblob(20000);"), New(t.TempDir())
	testkit.Check(t, m.Create(t.Context(), in))

	statetest.RefusesTruncated(t, m, in, file)
}
