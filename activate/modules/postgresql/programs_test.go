package postgresql

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func (c *cluster) major(t *testing.T) int {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(c.dir, "data", "PG_VERSION"))
	succeed(t, err)
	return pglocal.Major(string(b))
}

// otherClients has programs of other versions before the server's own, and a snapshot that a newer one took.
func otherClients(t *testing.T, c *cluster) {
	m, in := c.withSchema(t, "clients", "CREATE TABLE t AS SELECT 1 AS i")
	s := serverOf(in.Settings)
	s.dirs = nil
	for _, major := range []int{c.major(t) + 2, c.major(t) - 1} {
		dir := c.programs(t)
		statetest.Program(t, dir, "pg_dump", fmt.Sprintf("echo 'pg_dump (PostgreSQL) %d.1'", major))
		s.dirs = append(s.dirs, dir)
	}
	s.dirs = append(s.dirs, c.bin)
	into := t.TempDir()
	p, err := dumpDatabase(t.Context(), s, "clients", into, activate.FilesIn(into), dumpLockTimeout)
	succeed(t, err)
	for _, file := range []string{beforeFile, rowsFile, afterFile} {
		b, err := os.ReadFile(filepath.Join(p.Dir, file))
		header, rest, _ := strings.Cut(string(b), "\nSET client_encoding")
		succeed(t, err, os.WriteFile(filepath.Join(p.Dir, file), []byte(header+transactionTimeoutLine+"SET client_encoding"+rest), 0o600))
	}
	succeed(t, m.Stop(t.Context(), in), m.Load(t.Context(), in, p))
}

func TestSyntaxOfNewerClient(t *testing.T) {
	t.Parallel()
	for definition, refused := range map[string]bool{"NOT NULL i": true, "i integer NOT NULL": false, "i text DEFAULT '\n    NOT NULL i'": false} {
		path := filepath.Join(t.TempDir(), beforeFile)
		succeed(t, os.WriteFile(path, []byte("-- Name: child; Type: TABLE; Schema: public; Owner: postgres\nCREATE TABLE child (\n    "+definition+"\n);\n"), 0o600))
		err := dumper{major: 15, client: 18}.checkServerCanLoad(path)
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "pg_dump of PostgreSQL 15") {
			t.Errorf("%s: %v", definition, err)
		}
	}
}

// features are what each major version has added.
var features = map[int]string{
	15: `CREATE TABLE u (i int UNIQUE NULLS NOT DISTINCT); INSERT INTO u VALUES (NULL); CREATE VIEW invoked WITH (security_invoker) AS TABLE u`,
	16: `CREATE TABLE j (s text STORAGE EXTERNAL CHECK (s IS JSON)); INSERT INTO j VALUES ('{}')`,
	17: `CREATE TABLE b (s text COLLATE pg_c_utf8, d interval); INSERT INTO b VALUES ('ß', 'infinity'); GRANT MAINTAIN ON b TO PUBLIC;
		SELECT lo_from_bytea(7001, 'x'), lo_from_bytea(7002, 'y'); GRANT SELECT ON LARGE OBJECT 7001 TO PUBLIC`,
	18: `CREATE TABLE v (i int CONSTRAINT named NOT NULL, twice int GENERATED ALWAYS AS (2 * i) VIRTUAL, n int, id uuid DEFAULT uuidv7(), CHECK (i < 0) NOT ENFORCED);
		INSERT INTO v (i) VALUES (1); ALTER TABLE v ADD NOT NULL n NOT VALID; CREATE TABLE heir (NOT NULL id) INHERITS (v);
		CREATE TABLE stay (room int4range, during daterange, PRIMARY KEY (room, during WITHOUT OVERLAPS)); INSERT INTO stay VALUES ('[1,1]', '[2020-01-01,)')`,
}

// newFeatures restores what the server's version has to offer.
func newFeatures(t *testing.T, c *cluster) {
	m, in := New(t.TempDir()), c.instance(t, "features")
	in.Settings["adopt"] = "true"
	create := "CREATE DATABASE features;"
	if c.major(t) >= 17 {
		create = "CREATE DATABASE features TEMPLATE template0 LOCALE_PROVIDER builtin BUILTIN_LOCALE 'C.UTF-8';"
	}
	_, err := serverOf(in.Settings).ask(t.Context(), create)
	succeed(t, err, m.Start(t.Context(), in))
	for major := 15; major <= c.major(t); major++ {
		c.answer(t, in, features[major])
	}
	before := statetest.Tree(t, dumpOf(t, m, in).Dir)
	c.answer(t, in, "ANALYZE u")
	analyzed := statetest.Tree(t, dumpOf(t, m, in).Dir)
	c.comesBack(t, m, in)
	for file, restored := range statetest.Tree(t, dumpOf(t, m, in).Dir) {
		if before[file] != analyzed[file] || before[file] != restored {
			t.Errorf("%s changed with the statistics or the restore", file)
		}
	}
}

// fromOlderServer moves values of every kind from the distribution's server to the one under test.
func fromOlderServer(t *testing.T, c *cluster) {
	if testkit.Programs() == "" {
		t.Skip("needs a second version (make servers)")
	}
	older := startFrom(t, "")
	var values strings.Builder
	for i, kind := range kinds {
		fmt.Fprintf(&values, ";CREATE TABLE t%d (c %s NOT NULL); INSERT INTO t%[1]d VALUES (%[3]s)", i, kind[0], strings.Join(kind[1:], "), ("))
	}
	from, source := older.withSchema(t, "upgraded", prelude+workplace+values.String()+"; SELECT lo_from_bytea(0, 'x'); GRANT ALL ON t0 TO PUBLIC")
	m, in := New(t.TempDir()), c.instance(t, "upgraded")
	succeed(t, m.Load(t.Context(), in, dumpOf(t, from, source)), m.Start(t.Context(), in))
	const all = `SELECT 'TABLE ' || oid::regclass FROM pg_class WHERE relkind IN ('r', 'v', 'm') AND oid >= 16384 ORDER BY 1 \gexec`
	if got, want := c.answer(t, in, all), older.answer(t, source, all); got != want {
		t.Errorf("the rows are\n%.2000s\nnot\n%.2000s", got, want)
	}
}
