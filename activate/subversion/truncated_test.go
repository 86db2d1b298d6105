package subversion

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/statetest"
)

func TestTruncatedIsRefused_Long(t *testing.T) {
	t.Parallel()
	in, m := instance(t), New(t.TempDir())
	if err := m.Create(t.Context(), in); err != nil {
		t.Fatal(err)
	}

	statetest.RefusesTruncated(t, m, in, "db/revs/0/*", "db/revprops/0/1")
}
