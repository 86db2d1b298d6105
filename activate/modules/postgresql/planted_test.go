package postgresql

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// trap fails whatever runs it as a superuser, or in a session that can become one.
const trap = `CREATE FUNCTION public.trap() RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE super bool;
BEGIN
	BEGIN
		PERFORM pg_catalog.set_config('session_authorization', 'postgres', true), pg_catalog.set_config('role', 'none', true);
		super := true;
	EXCEPTION WHEN insufficient_privilege THEN
		super := pg_catalog.pg_has_role('postgres', 'USAGE');
	END;
	IF super THEN RAISE 'TRAPPED'; END IF;
	RETURN 1;
END $$;
`

// traps puts trap wherever the server evaluates something, and has texts that look like the administrator's entries.
const traps = trap + `
CREATE DOMAIN d AS int CHECK (public.trap() = 1);
CREATE TABLE t (id serial PRIMARY KEY, a d, b d[] DEFAULT '{1}', g int GENERATED ALWAYS AS (id + trap()) STORED, CHECK (trap() = 1)); INSERT INTO t (a) VALUES (1);
CREATE INDEX ON t ((id + trap())); CREATE STATISTICS s ON (id + trap()) FROM t; COMMENT ON TABLE t IS 'it''s \';
CREATE TABLE parted (id int REFERENCES t) PARTITION BY HASH ((id + trap())); CREATE TABLE part PARTITION OF parted FOR VALUES WITH (MODULUS 1, REMAINDER 0); INSERT INTO parted VALUES (1);
CREATE VIEW v AS WITH stdin AS (SELECT '{1}'::d[]) SELECT * FROM stdin; CREATE MATERIALIZED VIEW mv AS SELECT trap();
CREATE RULE r AS ON DELETE TO t WHERE old.b = '{1}' DO INSTEAD NOTHING;
CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW WHEN (old.b = '{1}') EXECUTE FUNCTION suppress_redundant_updates_trigger();
CREATE POLICY p ON t USING (b = '{2}'); ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE SCHEMA "; Type: ACL; Schema: x"; CREATE TABLE "; Type: ACL; Schema: x".t AS SELECT 1::d;
CREATE TABLE rows (x text DEFAULT '
-- Name: x; Type: TABLE; Schema: public; Owner: postgres
', y d[] DEFAULT '{1}'); INSERT INTO rows VALUES ('-- Name: ''; Type: TABLE; Schema: public; Owner: postgres');
REVOKE ALL ON rows FROM CURRENT_USER; CREATE EXTENSION citext; SELECT lo_from_bytea(0, 'x');
CREATE FUNCTION format(text, name) RETURNS text LANGUAGE sql AS 'SELECT public.trap()::text';
CREATE FUNCTION format(text, text, name, text) RETURNS text LANGUAGE sql AS 'SELECT public.trap()::text';
CREATE FUNCTION lower(varchar) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT public.trap()::text';
CREATE FUNCTION json_build_array(text, text, bool, bool, text) RETURNS int LANGUAGE sql AS 'SELECT public.trap()';
CREATE FUNCTION clock_timestamp() RETURNS timestamptz LANGUAGE sql AS 'SELECT to_timestamp(public.trap())';
CREATE FUNCTION cat(name, name) RETURNS text LANGUAGE sql AS 'SELECT public.trap()::text'; CREATE OPERATOR || (LEFTARG = name, RIGHTARG = name, FUNCTION = cat);
`

var succeed = testkit.Check

// used starts a database, and returns sessions of a service and of the administrator.
func (c *cluster) used(t *testing.T, name string) (m *Module, in activate.Instance, service, admin func(string) error) {
	t.Helper()
	m, in = New(t.TempDir()), c.instance(t, name)
	in.Logins = map[string][]byte{"web": []byte("secret")}
	succeed(t, m.Start(t.Context(), in))
	web, err := serverOf(in.Settings).as(t.Context(), name, types.Login(name, "web"), "secret")
	succeed(t, err)
	return m, in, func(s string) error { return web.run(t.Context(), name, strings.NewReader(s)) },
		func(s string) error { _, err := c.sql(t.Context(), in, s); return err }
}

func addMigration(t *testing.T, in activate.Instance) {
	t.Helper()
	dir := filepath.Join(in.Package, "migrations")
	succeed(t, os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "0001_a.sql"), []byte("CREATE TABLE public.migrated ();"), 0o644))
}

// comesBack dumps a live database and loads it again.
func (c *cluster) comesBack(t *testing.T, m *Module, in activate.Instance) {
	t.Helper()
	in.Logins = nil // the start grants nothing then
	before := c.said(t, in)
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	succeed(t, err)
	succeed(t, m.Stop(t.Context(), in), m.Load(t.Context(), in, p), m.Start(t.Context(), in))
	if after := c.said(t, in); after != before {
		t.Errorf("restored is\n%s\nnot\n%s", after, before)
	}
}

// planted has a service that wants a superuser's rights.
func planted(t *testing.T, c *cluster) {
	m, in, service, admin := c.used(t, "planted")
	addMigration(t, in)
	succeed(t, service(traps), m.Start(t.Context(), in))
	for _, s := range []string{`CREATE TABLE refers (n text REFERENCES "my schema"."re cords")`,
		`CREATE TRIGGER g BEFORE UPDATE ON migrated FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()`} {
		if err := service(s); err == nil || !strings.Contains(err.Error(), "permission denied") {
			t.Errorf("%s: %v", s, err)
		}
	}
	// The administrator gives the service what it could not make itself.
	succeed(t, admin(`CREATE TABLE given (n text REFERENCES "my schema"."re cords"); INSERT INTO given VALUES ('first'); ALTER TABLE given OWNER TO "planted.user";
		CREATE FUNCTION fast(int) RETURNS int LANGUAGE internal AS 'int4abs'; ALTER FUNCTION fast OWNER TO "planted.user";
		CREATE FOREIGN DATA WRAPPER w; CREATE SERVER far FOREIGN DATA WRAPPER w; CREATE FOREIGN TABLE far (a int) SERVER far; ALTER TABLE far OWNER TO "planted.user"`))
	c.comesBack(t, m, in)
	// The administrator's own index comes to call an overload.
	succeed(t, service("ALTER FUNCTION lower(varchar) RENAME TO aside"),
		admin(`CREATE FUNCTION low(varchar) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT lower($1)'; CREATE TABLE words (w varchar); CREATE INDEX ON words (low(w))`),
		service("ALTER FUNCTION aside RENAME TO lower"))
	_, err := m.Dump(t.Context(), in, t.TempDir(), false)
	succeed(t, err)
}

// plantedByArchive has an archive with the same wish. Its role owns the database, too.
func plantedByArchive(t *testing.T, c *cluster) {
	m, in, dir := New(t.TempDir()), c.instance(t, "archive"), t.TempDir()
	addMigration(t, in)
	succeed(t, os.WriteFile(filepath.Join(dir, plainFile), []byte(traps+remember+`CREATE TABLE shared AS SELECT 1::d; ALTER TABLE shared OWNER TO pg_database_owner;
		GRANT ALL ON isonomia.migrations TO PUBLIC; ALTER DATABASE "archive.loading" SET search_path = public, pg_catalog;`), 0o600))
	succeed(t, m.Load(t.Context(), in, activate.Payload{Dir: dir}), m.Start(t.Context(), in))
	c.comesBack(t, m, in)
}

// plantedMigrations has a service make the table of migrations first.
func plantedMigrations(t *testing.T, c *cluster) {
	m, in, service, admin := c.used(t, "bookkeeping")
	addMigration(t, in)
	succeed(t, service(trap))
	for _, s := range []string{
		"ALTER TABLE migrations RENAME TO m; CREATE VIEW migrations AS SELECT * FROM m WHERE trap() = 1",
		"CREATE TRIGGER g BEFORE UPDATE ON migrations FOR EACH ROW WHEN (trap() = 1) EXECUTE FUNCTION suppress_redundant_updates_trigger()",
		"CREATE RULE r AS ON INSERT TO migrations DO SELECT trap()",
		"ALTER TABLE migrations ADD CHECK (trap() = 1)",
		"ALTER TABLE migrations ALTER error SET DEFAULT trap()",
		"CREATE DOMAIN d AS text CHECK (trap() = 1); ALTER TABLE migrations ALTER digest TYPE d",
		"CREATE INDEX ON migrations (name) WHERE trap() = 1",
		"CREATE TABLE child (CHECK (trap() = 1)) INHERITS (migrations)",
	} {
		succeed(t, service(remember+"SET search_path = isonomia, public;"+s))
		found, err := m.find(t.Context(), in)
		succeed(t, err)
		if err := m.migrate(t.Context(), in, found); err == nil || !strings.Contains(err.Error(), "not the plain table") {
			t.Errorf("%s: %v", s, err)
		}
		succeed(t, admin("DROP SCHEMA isonomia CASCADE"))
	}
}

// onlyTheSocket has settings name a directory that is closed to others: psql gets to see none of its files.
func onlyTheSocket(t *testing.T, c *cluster) {
	if os.Geteuid() != 0 {
		testkit.Missing(t, "needs root: only its programs have views")
	}
	closed, programs := c.programs(t), c.programs(t)
	bin := filepath.Join(programs, "bin")
	succeed(t, os.WriteFile(closed+"/file", nil, 0o644), os.Mkdir(bin, 0o755), os.Symlink(closed, programs+"/lib"), os.Symlink(c.bin+"/psql", bin+"/psql"))
	for file, dir := range map[string]string{c.dir + "/pw": "", closed + "/file": closed, programs + "/lib/file": bin} {
		settings := c.settings()
		settings["postgresqlPrograms"] = dir
		out, err := serverOf(settings).names(t.Context(), `\! cat `+file+` >/dev/null && echo '["read"]'`+"\n")
		if err != nil || len(out) > 0 {
			t.Errorf("%s: %v, %v", file, out, err)
		}
	}
}
