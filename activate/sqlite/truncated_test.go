package sqlite

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/statetest"
)

func TestTruncatedIsRefused(t *testing.T) {
	t.Parallel()
	in, m := instance(t, "CREATE TABLE big AS SELECT randomblob(20000);"), New(t.TempDir())
	if err := m.Create(t.Context(), in); err != nil {
		t.Fatal(err)
	}

	statetest.RefusesTruncated(t, m, in, file)
}
