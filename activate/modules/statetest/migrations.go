package statetest

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/migration"
)

// Migrated is a module whose packages may have migrations, and a client of its component.
type Migrated struct {
	Module activate.Stateful
	In     activate.Instance
	// Ask returns the one value of a statement, as a dependent gets it.
	Ask func(ctx context.Context, statement string) (string, error)
	// Halves says that the server has no transactions for changes of a schema.
	Halves bool
}

// Migrate runs migrations on s: good ones, once each, and bad ones.
func Migrate(t *testing.T, s Migrated) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	files := map[string]string{}
	with := func(name, text string) activate.Instance {
		t.Helper()
		in, pkg := s.In, t.TempDir()
		files[name] = text
		dir := filepath.Join(pkg, "migrations")
		err := os.CopyFS(pkg, os.DirFS(s.In.Package))
		if err == nil {
			err = os.Mkdir(dir, 0o755)
		}
		for name, text := range files {
			if err == nil && text != "" {
				err = os.WriteFile(filepath.Join(dir, name), []byte(text), 0o444)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		in.Package, in.Schema.Layout = pkg, migration.ToolLayout
		return in
	}
	start := func(in activate.Instance, says ...string) {
		t.Helper()
		if err := s.Module.Stop(ctx, in); err != nil {
			t.Fatal(err)
		}
		err := s.Module.Start(ctx, in)
		if len(says) == 0 && err != nil {
			t.Fatal(err)
		}
		for _, want := range says {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("%v does not say %q", err, want)
			}
		}
	}
	holds := func(want string) {
		t.Helper()
		if got, err := s.Ask(ctx, "SELECT count(*) FROM notes"); err != nil || strings.TrimSpace(got) != want {
			t.Fatalf("it has %q notes, not %s (%v)", got, want, err)
		}
	}
	start(s.In)
	with("1.sql", "-- compatible = true\nCREATE TABLE notes (name VARCHAR(20));")
	with("readme.txt", "no migration")
	good := with("2.sql", "INSERT INTO notes VALUES ('two')")
	for range 2 { // the second time there is nothing to do
		start(good)
		holds("1")
	}
	start(s.In, "2.sql", "this version does not contain it")
	start(with("2.sql", "INSERT INTO notes VALUES ('other')"), "2.sql", "was changed since")
	with("2.sql", "INSERT INTO notes VALUES ('two')")
	with("2.down.sql", "DROP TABLE notes;")
	with("2.10.sql", "BEGIN;\nDELETE FROM notes WHERE name = 'two';\nCOMMIT;\n")
	own := "BEGIN; INSERT INTO notes VALUES ('two'); COMMIT; BEGIN; INSERT INTO notes VALUES ('nine'); COMMIT;"
	if s.Halves {
		own = "CREATE PROCEDURE p() BEGIN INSERT INTO notes VALUES ('two'); INSERT INTO notes VALUES ('nine'); END; CALL p(); -- twice"
	}
	good = with("2.9.SQL", "\ufeff-- +goose Up\r\n"+own+"\r\n-- +goose Down\r\nDROP TABLE notes;\r\n")
	start(good)
	holds("1")
	bad := "INSERT INTO notes VALUES ('three'); INSERT INTO nowhere VALUES (1);"
	if !s.Halves {
		start(with("3.sql", "BEGIN;"+bad+"COMMIT;"), "3.sql", "nowhere")
		start(good)
		holds("1")
	}
	half := with("3.sql", "-- transaction = false\n"+bad)
	for range 2 { // nobody knows what it did
		start(half, "3.sql", "nowhere")
	}
}
