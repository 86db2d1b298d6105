package postgresql

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

const prodSQL = `CREATE EXTENSION pg_stat_statements; CREATE EXTENSION citext;
CREATE ROLE shop LOGIN PASSWORD 'a'; CREATE ROLE viewer;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO viewer;
CREATE TYPE mood AS ENUM ('fine'); CREATE TYPE pair AS (a int, b int); CREATE DOMAIN positive int CHECK (VALUE > 0);
CREATE TABLE t (id serial PRIMARY KEY, n positive, name citext); INSERT INTO t (n) VALUES (1);
CREATE TABLE parts (n int GENERATED ALWAYS AS IDENTITY) PARTITION BY RANGE (n); CREATE TABLE part PARTITION OF parts DEFAULT;
CREATE TABLE shops AS SELECT 1 AS n; ALTER TABLE shops OWNER TO shop;
ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE VIEW joined AS SELECT n FROM shops JOIN t USING (n); CREATE MATERIALIZED VIEW v AS TABLE joined;
CREATE FUNCTION f(a int, b int) RETURNS int LANGUAGE sql SECURITY DEFINER AS 'SELECT 1';
CREATE FUNCTION hashes() RETURNS bigint LANGUAGE sql SECURITY DEFINER AS 'SELECT count(*) FROM pg_authid';
CREATE FUNCTION noted() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'; CREATE EVENT TRIGGER notes ON ddl_command_end EXECUTE FUNCTION noted();
CREATE PUBLICATION everything FOR ALL TABLES WITH (publish = 'insert');
SELECT lo_from_bytea(0, 'large');`

const rolesSQL = `\set who web
-- It's for the web; really.
DROP ROLE IF EXISTS web; CREATE ROLE :who LOGIN CREATEDB PASSWORD 'a;b';
CREATE SCHEMA web AUTHORIZATION web; ALTER ROLE web SET search_path = web;
SET SESSION AUTHORIZATION 'web'; CREATE TABLE web.w (); RESET SESSION AUTHORIZATION;
SELECT 'CREATE ROLE editors' \gexec
DO $$ BEGIN
	IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'readers') THEN CREATE ROLE readers; END IF;
	EXECUTE format('GRANT %I TO %I', 'readers', 'web');
	EXECUTE 'ALTER DATABASE ' || quote_ident(current_database()) || ' SET app.mode = ''test''';
	CREATE EXTENSION IF NOT EXISTS pg_buffercache;
	CREATE USER shop;
EXCEPTION WHEN duplicate_object THEN CREATE ROLE readers; END $$;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO readers;
SET session_replication_role = replica; SELECT 1 / (current_setting('session_replication_role') = 'replica')::int; RESET session_replication_role;
ALTER TABLE t DISABLE TRIGGER ALL; CREATE INDEX CONCURRENTLY ON t (n); VACUUM t;
GRANT readers, editors TO web -- no semicolon`

func TestPackageSQLStaysInItsDatabase_Long(t *testing.T) {
	t.Parallel()
	c, m, ctx := start(t), New(t.TempDir()), t.Context()
	query := func(in activate.Instance, statements string) string {
		t.Helper()
		out, err := c.sql(ctx, in, statements)
		succeed(t, err)
		return strings.TrimSpace(out)
	}
	dump := func(program string, args ...string) string {
		t.Helper()
		out, err := runner.Output(ctx, serverOf(c.settings()).command("prod", program, args...))
		succeed(t, err)
		return out
	}
	prod := c.confined(t, "prod", prodSQL)
	prod.ConfinedSQL, prod.Logins = false, map[string][]byte{"app": []byte("secret")}
	succeed(t, m.Start(ctx, prod), os.WriteFile(filepath.Join(c.dir, "data", "pg_hba.conf"), []byte("local all stage.owner scram-sha-256\nlocal all all trust\n"), 0o600))
	query(prod, `SELECT pg_reload_conf(); SET ROLE "prod.user"; CREATE TABLE apps AS SELECT 1 AS n`)
	ordinary, created, all := dump("pg_dump"), dump("pg_dump", "--create", "--clean"), dump("pg_dumpall", "--clean")
	query(prod, "INSERT INTO t (n) VALUES (2)")
	const look = "SELECT n FROM t; SELECT * FROM pg_shadow WHERE usename IN ('shop', 'prod~app', 'postgres') ORDER BY 1"
	before := query(prod, look)

	bad := c.confined(t, "bad", "CREATE ROLE thief; CREATE EXTENSION dblink;")
	succeed(t, m.Start(ctx, bad))
	found, err := m.find(ctx, bad)
	succeed(t, err)
	for text, want := range map[string]string{
		created: "database prod",
		all:     "database prod",
		"\\connect prod postgres\nDELETE FROM t;":                                              `\connect is not allowed`,
		"ALTER DATABASE prod SET work_mem = '1MB';":                                            `database "prod"`,
		`ALTER ROLE "prod~app" PASSWORD 'x';`:                                                  `role "prod~app"`,
		"DO $$ BEGIN EXECUTE 'ALTER ROLE shop NOLOGIN'; END $$;":                               `role "shop"`,
		`GRANT "prod.user" TO thief;`:                                                          `role "prod.user"`,
		"ALTER ROLE thief SUPERUSER;":                                                          "whole server",
		"GRANT SELECT ON pg_authid TO thief;":                                                  "server's own objects",
		"SET ROLE postgres; COPY (SELECT) TO PROGRAM 'true';":                                  "program",
		"SELECT isonomia_package_run('', 'DROP ROLE \"prod~app\"');":                           "insufficient_privilege",
		"SELECT dblink_exec('dbname=prod user=postgres host=" + c.dir + "', 'DELETE FROM t');": "password",
	} {
		err := found.newPackageSQLRunner(bad).runFile(ctx, "bad", strings.NewReader(text))
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), `sqlRights = "server"`) {
			t.Errorf("%.80q: %v", text, err)
		}
	}

	const changes = `ALTER TABLE t ADD m int; ALTER TABLE apps ADD m int; ALTER TABLE shops ADD m int; ALTER TABLE parts ADD m int; ALTER TYPE mood ADD VALUE 'good';
ALTER TYPE pair ADD ATTRIBUTE c int; ALTER DOMAIN positive SET DEFAULT 1; REFRESH MATERIALIZED VIEW v; CREATE TABLE later ();
CREATE OR REPLACE FUNCTION f(a int, b int) RETURNS int LANGUAGE sql SECURITY DEFINER AS 'SELECT 2';`
	const changed = "SELECT f(0, 0), has_table_privilege('viewer', 'later', 'SELECT'), tableowner FROM pg_tables WHERE tablename IN ('apps', 'shops') ORDER BY tablename"
	stage := c.confined(t, "stage", ordinary)
	stage.Logins = prod.Logins
	addSQL(t, stage, "second.sql", rolesSQL)
	succeed(t, m.Start(ctx, stage), m.Stop(ctx, stage))
	p, err := m.Dump(ctx, stage, t.TempDir(), true)
	succeed(t, err, m.Delete(ctx, stage))
	query(prod, "DROP ROLE web, readers, editors")
	succeed(t, m.Load(ctx, stage, p), m.Start(ctx, stage))
	if got := query(stage, "TABLE joined; TABLE v"); got != "1\n1" {
		t.Errorf("the restored views have %q", got)
	}
	addSQL(t, stage, "migrations/1.sql", changes+"ALTER TABLE web.w ADD m int; ALTER ROLE web PASSWORD 'new';")
	succeed(t, m.Start(ctx, stage))
	if got := query(stage, changed); got != "2|t|stage.user\n2|t|shop" {
		t.Errorf("the restored copy has %q", got)
	}
	if query(stage, "SELECT has_table_privilege('stage.user', 't', 'TRIGGER')") != "f" {
		t.Error("a service may put triggers on the package's tables")
	}
	if after := query(prod, look); after != before {
		t.Errorf("production had %q and has %q", before, after)
	}

	// What the administrator made earlier can be changed, and nothing of the help stays.
	prod.ConfinedSQL = true
	addSQL(t, prod, "migrations/1.sql", changes)
	succeed(t, m.Stop(ctx, prod), m.Start(ctx, prod))
	if got := query(prod, changed+"; SELECT hashes() > 0, count(*) "+fromPackageFunctionsSQL+"; SELECT usename FROM pg_user WHERE usename LIKE '%.owner'"); got != "2|t|prod.user\n2|t|shop\nt|0" {
		t.Errorf("after the migration: %q", got)
	}
}

func TestWhatIsNotDelegated(t *testing.T) {
	t.Parallel()
	for _, query := range []string{
		"DROP DATABASE prod;",
		"ALTER SYSTEM SET work_mem = '1MB';",
		"GRANT ALTER SYSTEM ON PARAMETER work_mem TO web;",
		"ALTER TABLESPACE fast OWNER TO web;",
		"ALTER TABLE t ADD n int DEFAULT f(), OWNER TO web;",
		"CREATE USER MAPPING FOR CURRENT_USER SERVER s;",
		`COMMENT ON TABLE t IS E'\'; DROP ROLE web';`,
		"CREATE /* /* */ ; DROP ROLE web; */ TABLE t ();",
		"CREATE FUNCTION f() RETURNS void LANGUAGE sql AS $a$ SELECT $$; DROP ROLE web $a$;",
		"DO $$ BEGIN EXECUTE 'CREATE ROLE web; COPY t TO PROGRAM ''true'''; UPDATE t SET role = web; END $$;",
	} {
		if got := privilegedCallKey("KEY").rewriteSuperuserStatements(query); got != query {
			t.Errorf("%s became %s", query, got)
		}
	}
}

func FuzzDelegate(f *testing.F) {
	f.Add(prodSQL)
	f.Add(rolesSQL[strings.Index(rolesSQL, "--"):])
	f.Add("DO $a$ EXECUTE $$$$ E'' '")
	f.Fuzz(func(t *testing.T, query string) {
		bare := maskQuotesAndComments(query)
		if len(bare) != len(query) {
			t.Fatalf("%q is masked as %q", query, bare)
		}
		if got := privilegedCallKey("KEY").rewriteSuperuserStatements(query); got != query && !strings.Contains(got, "'KEY'") && !strings.Contains(bare, "AUTHORIZATION") {
			t.Errorf("%q became %q", query, got)
		}
	})
}

// confined returns an instance whose package has one first file, with rights on its database only.
func (c *cluster) confined(t *testing.T, service, first string) activate.Instance {
	t.Helper()
	in := c.instance(t, service)
	in.Package, in.ConfinedSQL = t.TempDir(), true
	addSQL(t, in, "first.sql", first)
	return in
}

func addSQL(t *testing.T, in activate.Instance, name, text string) {
	t.Helper()
	path := filepath.Join(in.Package, name)
	succeed(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
}
