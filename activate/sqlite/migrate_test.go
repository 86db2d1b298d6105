package sqlite

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/isonomia-mesh/isonomia/activate/statetest"
)

func TestMigrations(t *testing.T) {
	t.Parallel()
	in := instance(t, "")
	statetest.Migrate(t, statetest.Migrated{Module: New(t.TempDir()), In: in, Ask: func(ctx context.Context, statement string) (string, error) {
		rows, err := query(ctx, in, statement)
		return strings.Join(rows, ","), err
	}})
}

// TestWorkForOldAgent: between the replacement of its program and its restart, an agent of 85000fe calls the new one.
func TestWorkForOldAgent(t *testing.T) {
	t.Parallel()
	pkg, path := t.TempDir(), filepath.Join(t.TempDir(), file)
	if err := os.CopyFS(pkg, fstest.MapFS{"a.sql": {Data: []byte("CREATE TABLE a (n)")},
		"migrations/1.sql": {Data: []byte("DROP TABLE a")}, "migrations/2.SQL": {Data: []byte("no plan named this")}}); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"create", path, filepath.Join(pkg, "a.sql")}, {"migrate", path, pkg}} {
		if err := work(args); err != nil {
			t.Fatalf("%q: %v", args, err)
		}
	}
}
