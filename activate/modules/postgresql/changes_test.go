package postgresql

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// workplace has the objects that changes name, beside the random tables.
const workplace = `CREATE SCHEMA work; CREATE TABLE work.log (id serial, k int) PARTITION BY LIST (k);
CREATE TABLE work.log0 PARTITION OF work.log FOR VALUES IN (0); CREATE TABLE work.log1 PARTITION OF work.log FOR VALUES IN (1); INSERT INTO work.log (k) VALUES (0), (1);
CREATE TABLE work.sales (); CREATE MATERIALIZED VIEW work.total AS SELECT count(*) FROM work.sales;
CREATE FUNCTION work.f(a int DEFAULT 0) RETURNS int RETURN a; CREATE VIEW work.v AS SELECT work.f() AS a;
CREATE TYPE work.color AS ENUM ('red'); CREATE TABLE work.paint AS SELECT 'red'::work.color AS c; CREATE SEQUENCE work.s;
CREATE SCHEMA blue; CREATE SCHEMA green; CREATE TABLE blue.t AS SELECT 1 AS i; CREATE TABLE green.t AS SELECT 2 AS i`

var changes = []string{
	"INSERT INTO <table> SELECT * FROM <table> LIMIT 2",
	"UPDATE <table> SET c0 = DEFAULT",
	"DELETE FROM <table> WHERE c0 IS NULL",
	"TRUNCATE <table>; INSERT INTO <table> DEFAULT VALUES",
	"TRUNCATE work.log, work.log1 RESTART IDENTITY; INSERT INTO work.log (k) VALUES (1)",
	"ALTER TABLE <table> ADD <new> float8 DEFAULT random()",
	"ALTER TABLE <table> ALTER c0 TYPE text",
	"ALTER TABLE <table> RENAME c2 TO <new>",
	"DROP TABLE <table> CASCADE; CREATE TABLE <table> AS SELECT <n> AS c0",
	"ALTER TABLE <table> RENAME TO <new>; ALTER TABLE <other> RENAME TO <table>; ALTER TABLE <new> RENAME TO <other>",
	"ALTER TABLE work.log DETACH PARTITION work.log1",
	"ALTER TABLE work.log ATTACH PARTITION work.log1 FOR VALUES IN (1)",
	"INSERT INTO work.sales DEFAULT VALUES; REFRESH MATERIALIZED VIEW work.total", // a restore computes it, so it must be fresh
	"ALTER SEQUENCE work.s INCREMENT <n> RESTART; SELECT nextval('work.s')",
	"CREATE OR REPLACE FUNCTION work.f(a int DEFAULT <n>) RETURNS int RETURN a + <n>",
	"DROP FUNCTION work.f CASCADE; CREATE FUNCTION work.f(a int DEFAULT 0) RETURNS int RETURN <n>",
	"CREATE OR REPLACE VIEW work.v AS SELECT work.f(<n>) AS a",
	"SELECT format('ALTER TYPE work.color RENAME VALUE %L TO %L', c, <n>) FROM work.paint \\gexec\n",
	"ALTER SCHEMA blue RENAME TO aside; ALTER SCHEMA green RENAME TO blue; ALTER SCHEMA aside RENAME TO green",
}

// change is a transaction that changes rows and definitions. Its statements fail singly if they do not fit.
func change(m *statetest.Maker) string {
	var b strings.Builder
	for range statetest.Pick(m, 0, 1, 1, 2, 6) { // small ones often commit during the dump; large ones wait for it
		names := strings.NewReplacer("<table>", m.Table(), "<other>", m.Table(), "<new>", m.Name(), "<n>", fmt.Sprint(m.IntN(1000)))
		b.WriteString(names.Replace(statetest.Pick(m, changes...)) + ";\n")
	}
	return "BEGIN;\n" + b.String() + statement(m) + ";\nINSERT INTO work.log (k) VALUES (0); COMMIT;\n"
}

// Sequences may be ahead of the snapshot, but not behind its rows.
var counters = regexp.MustCompile(`(?m)^SELECT pg_catalog.setval\(.*\n`)

// randomUnderWrites restores dumps of random databases that an application changed meanwhile.
func randomUnderWrites(t *testing.T, c *cluster) {
	in := c.instance(t, "changing")
	r := c.random(t, in)
	run := r.Run
	r.Run = func(statements []string) { run(append(statements, workplace)) }
	statetest.UnderWrites(t, r, statetest.Writer{Change: change,
		Apply: func(change string) error {
			psql := c.psql(t, in)
			psql.Stdin = strings.NewReader("\\set ON_ERROR_STOP off\n\\set ON_ERROR_ROLLBACK on\n" + change)
			out, err := psql.CombinedOutput()
			if strings.Contains(string(out), "deadlock detected") {
				return errors.New(string(out))
			}
			return err
		},
		Said: func() string {
			out, err := c.sql(t.Context(), in, "TABLE work.total; TABLE blue.t; SELECT last_value >= (SELECT max(id) FROM work.log) FROM work.log_id_seq")
			succeed(t, err)
			return out + counters.ReplaceAllString(c.said(t, in), "")
		}})
}
