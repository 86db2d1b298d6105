package subversion

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestTruncatedIsRefused_Long(t *testing.T) {
	t.Parallel()
	in, m := instance(t), New(t.TempDir())
	testkit.Check(t, m.Create(t.Context(), in))

	statetest.RefusesTruncated(t, m, in, "db/revs/0/*", "db/revprops/0/1")
}
