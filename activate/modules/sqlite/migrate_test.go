package sqlite

import (
	"context"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

func TestMigrations(t *testing.T) {
	t.Parallel()
	in := instance(t, "")
	statetest.Migrate(t, statetest.Migrated{Module: New(t.TempDir()), In: in, Ask: func(ctx context.Context, statement string) (string, error) {
		rows, err := query(ctx, in, statement)
		return strings.Join(rows, ","), err
	}})
}
