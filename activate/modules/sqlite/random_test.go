package sqlite

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// kinds are types of columns with values. SQLite takes values of other types, too.
var kinds = [][]string{
	{"INTEGER", "0", "-9223372036854775808", "'text'"}, {"REAL", "1.0/3", "1e999", "4.9e-324"}, {"NUMERIC", "'007'", "1.10"}, {"BLOB", "x''", "randomblob(200000)", "zeroblob(9000)"},
	{"TEXT", "''", "'ü😀'", "'a' || char(10, 0) || 'b'", "CAST(x'fffe' AS TEXT)"}, {"TEXT COLLATE uint", "'a10'", "'a9'"}, {"TEXT COLLATE NOCASE", "'a'", "'A'"}, {"INT CHECK (c0 IS NOT NULL)", "1"}, {"INT REFERENCES absent", "7"},
}

func statement(m *statetest.Maker) string {
	switch m.IntN(14) {
	case 0:
		return "PRAGMA " + statetest.Pick(m, "journal_mode = WAL", "journal_mode = PERSIST", "page_size = 512; VACUUM", "page_size = 65536; VACUUM", "auto_vacuum = 2; VACUUM",
			"user_version = 7", "application_id = -5", "ignore_check_constraints = 1")
	case 1:
		return fmt.Sprintf("CREATE INDEX %s ON %s %s", m.Name(), m.Table(), statetest.Pick(m, "(c0)", "(c0 DESC) WHERE c1 IS NULL", "(lower(c0))", "(c0 COLLATE uint)", "(sha3(c0))"))
	case 2:
		return fmt.Sprintf("CREATE VIEW %s AS SELECT * FROM %s", m.Name(), m.Table())
	case 3:
		return fmt.Sprintf("CREATE TRIGGER %s AFTER INSERT ON %s BEGIN SELECT 'a;b'; END", m.Name(), m.Table())
	case 4:
		table := m.Name()
		return fmt.Sprintf("CREATE VIRTUAL TABLE %s USING %s(c0, c1, c2);\n", table, statetest.Pick(m, "fts4", "fts5", "rtree")) + m.Rows(table, [][]string{kinds[0], kinds[1], kinds[1]})
	case 5:
		return fmt.Sprintf("ALTER TABLE %s ADD %s", m.Table(), statetest.Pick(m, "late DEFAULT 5", "computed AS (typeof(c0))"))
	case 6:
		return fmt.Sprintf(statetest.Pick(m, "DROP TABLE %s", "DELETE FROM %s WHERE rowid = 1", "ANALYZE %s"), m.Table())
	}
	table, columns, kind := m.Name(), []string{}, [][]string{}
	for i := range 1 + m.IntN(6) {
		k := statetest.Pick(m, kinds...)
		columns, kind = append(columns, fmt.Sprintf("c%d %s", i, k[0])), append(kind, k)
	}
	end := statetest.Pick(m, ")", ")", ") STRICT", ", PRIMARY KEY (c0)) WITHOUT ROWID", ", PRIMARY KEY (c0 AUTOINCREMENT))")
	return fmt.Sprintf("CREATE TABLE %s (%s%s;\n", table, strings.Join(columns, ", "), end) + m.Rows(table, kind)
}

// TestAtRandom has SQLite's own shell make databases, and say what is in them. It has collations, functions and modules that Isonomia lacks, as applications do.
//
//soak:random
func TestAtRandom(t *testing.T) {
	t.Parallel()
	r, _ := randomDatabases(t)
	statetest.AtRandom(t, r)
}

// TestUnderWrites changes rows and schema during dumps, with and without a write-ahead log.
//
//soak:random
func TestUnderWrites(t *testing.T) {
	t.Parallel()
	r, shell := randomDatabases(t)
	run, databases := r.Run, 0
	r.Run = func(statements []string) {
		databases++
		run(append(statements, "PRAGMA journal_mode = "+[]string{"WAL", "DELETE"}[databases%2]))
	}
	statetest.UnderWrites(t, r, statetest.Writer{
		Change: func(m *statetest.Maker) string { return "BEGIN IMMEDIATE;\n" + statement(m) + ";\nCOMMIT;\n" },
		Apply: func(change string) error {
			if out, _ := shell(change); strings.Contains(string(out), "is locked") {
				return fmt.Errorf("%s", out)
			}
			return nil
		}})
}

func randomDatabases(t *testing.T) (_ statetest.Random, shell func(script string) ([]byte, error)) {
	statetest.Need(t, "sqlite3")
	var in activate.Instance
	shell = func(script string) ([]byte, error) {
		cmd := exec.Command("sqlite3", statetest.Outputs(Type, in)["path"])
		cmd.Stdin = strings.NewReader(".timeout 60000\n" + script)
		return cmd.CombinedOutput()
	}
	return statetest.Random{Make: statement, Names: []string{"plain", "select", `a"quote`, "it's", "日本", "new\nline", "a.b"},
		Quote: quote,
		Begin: func() (activate.Stateful, activate.Instance) {
			m := New(t.TempDir())
			in = instance(t, "")
			if err := m.Start(t.Context(), in); err != nil {
				t.Fatal(err)
			}
			return m, in
		},
		Run: func(statements []string) { _, _ = shell(strings.Join(statements, ";\n") + ";\n") }, // what does not fit fails
		Said: func() string {
			out, err := shell(".dump --preserve-rowids\nPRAGMA user_version; PRAGMA application_id; PRAGMA page_size; PRAGMA auto_vacuum; PRAGMA journal_mode;\n")
			if err != nil {
				t.Fatalf("%v: %.1000s", err, out)
			}
			return string(out)
		}}, shell
}

// TestOnlyDamageIsRefused: what only its application understands is examined without an error, and a damaged page beside it is still found.
func TestOnlyDamageIsRefused(t *testing.T) {
	t.Parallel()
	statetest.Need(t, "sqlite3")
	for _, odd := range []string{"CREATE INDEX i ON odd (a COLLATE uint)", "CREATE INDEX i ON odd (sha3(a))", "CREATE INDEX i ON odd (lower(a))", "PRAGMA ignore_check_constraints = 1; UPDATE odd SET a = 0"} {
		path := filepath.Join(t.TempDir(), "db")
		script := "PRAGMA page_size = 512; CREATE TABLE plain AS SELECT 1 a; CREATE TABLE odd (a CHECK (a > 0)); INSERT INTO odd VALUES (1.0/3);" + odd
		if out, err := exec.Command("sqlite3", path, script).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if facts, err := examine(t.Context(), path, "ro"); err != nil || facts["rows.odd"] != "1" {
			t.Errorf("%s: %v, %v", odd, facts, err)
		}
		file, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		file[512+8] = 0x7f // the row of plain lies outside of its page
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := examine(t.Context(), path, "ro"); err == nil || !strings.Contains(err.Error(), "check integrity") {
			t.Errorf("%s, and damaged: %v", odd, err)
		}
	}
}
