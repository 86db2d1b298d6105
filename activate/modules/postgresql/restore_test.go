package postgresql

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// TestRestores_Long loads databases on a server that has none of their roles, and over damage.
func TestRestores_Long(t *testing.T) {
	t.Parallel()
	from, to := start(t), start(t)
	t.Run("group", func(t *testing.T) {
		t.Run("move", func(t *testing.T) { t.Parallel(); movesWhole(t, from, to) })
		t.Run("earlier release", func(t *testing.T) { t.Parallel(); ofEarlierRelease(t, from, to) })
		t.Run("import", func(t *testing.T) { t.Parallel(); importsWorking(t, from, to) })
		t.Run("partitions", func(t *testing.T) { t.Parallel(); violatedPartitions(t, from, to) })
		t.Run("derived", func(t *testing.T) { t.Parallel(); omitsDerived(t, from, to) })
	})
	t.Run("damage", func(t *testing.T) { overDamage(t, to) })
}

func (c *cluster) query(t *testing.T, database, statements string) string {
	t.Helper()
	out, err := c.sql(t.Context(), activate.Instance{Service: database, Settings: c.settings()}, statements)
	succeed(t, err)
	return strings.TrimSpace(out)
}

func (c *cluster) expect(t *testing.T, database, question, want string) {
	t.Helper()
	if got := c.query(t, database, question); got != want {
		t.Errorf("%s:\n%s\nnot\n%s", question, got, want)
	}
}

func dumpOf(t *testing.T, m *Module, in activate.Instance) activate.Payload {
	t.Helper()
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	succeed(t, err)
	return p
}

// unloadable is in order where it is, but pg_dump's output for it fails.
const unloadable = `CREATE EXTENSION pg_stat_statements VERSION '1.6'; CREATE VIEW slow AS SELECT total_time FROM pg_stat_statements;
CREATE TABLE p (i int PRIMARY KEY) PARTITION BY LIST (i); CREATE TABLE p1 PARTITION OF p DEFAULT; CREATE TABLE "K" (i int CONSTRAINT "it's" REFERENCES p DEFERRABLE);
SET session_replication_role = replica; INSERT INTO "K" VALUES (1); RESET session_replication_role; ALTER TABLE "K" ADD CONSTRAINT late FOREIGN KEY (i) REFERENCES p NOT VALID;
CREATE FUNCTION most() RETURNS int LANGUAGE sql AS 'SELECT 9'; CREATE DOMAIN small AS int CHECK (VALUE < most()); CREATE TABLE sizes AS SELECT 5::small AS s;
CREATE OR REPLACE FUNCTION most() RETURNS int LANGUAGE sql AS 'SELECT 3'; ALTER DOMAIN small ADD CHECK (VALUE < 4) NOT VALID;
ALTER DATABASE :"DBNAME" SET app.tenant = 'ü'; SET app.tenant = 'ü'; CREATE MATERIALIZED VIEW tenant AS SELECT current_setting('app.tenant');
CREATE COLLATION bytes (locale = 'C');
`

const ownObjects = `CREATE EXTENSION citext; CREATE SCHEMA own; CREATE TYPE own.mood AS ENUM ('good'); SELECT lo_from_bytea(7, 'x');
CREATE TABLE own.t (id serial, n int GENERATED ALWAYS AS IDENTITY, c citext); INSERT INTO own.t (c) VALUES ('a');
CREATE POLICY p ON own.t TO CURRENT_USER USING (true); ALTER TABLE own.t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE MATERIALIZED VIEW mine AS TABLE own.t;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC; SET role = none; ALTER ROLE CURRENT_USER SET work_mem = '5MB';`

// worksAsBefore has a service change the objects of ownObjects.
func (c *cluster) worksAsBefore(t *testing.T, database string) {
	t.Helper()
	web, err := serverOf(c.settings()).as(t.Context(), database, types.Login(database, "web"), "secret")
	succeed(t, err)
	succeed(t, web.run(t.Context(), database, strings.NewReader(`INSERT INTO own.t (c) VALUES ('b'); ALTER TABLE own.t ADD k int; ALTER TYPE own.mood ADD VALUE 'bad';
		REFRESH MATERIALIZED VIEW mine; SELECT lo_unlink(7); ALTER SEQUENCE own.t_id_seq RESTART; ALTER EXTENSION citext UPDATE; ALTER SCHEMA own RENAME TO other;
		CREATE TABLE seen AS SELECT current_setting('work_mem'), count(*) FROM mine;`)))
	c.expect(t, database, `SELECT *, has_table_privilege('public', 'seen', 'SELECT') FROM seen, tenant, sizes, "K"`, "5MB|2|ü|5|1|t")
	c.expect(t, database, "SELECT bool_and(convalidated) FROM pg_constraint WHERE contype = 'f' AND (SELECT oid FROM pg_constraint WHERE conname = 'it''s') IN (oid, conparentid)", "t")
	for _, s := range []string{`INSERT INTO "K" VALUES (2)`, "INSERT INTO sizes VALUES (3)"} {
		if err := web.run(t.Context(), database, strings.NewReader(s)); err == nil || !strings.Contains(err.Error(), "violates") {
			t.Errorf("%s: %v", s, err)
		}
	}
}

func movesWhole(t *testing.T, from, to *cluster) {
	m, in, service, admin := from.used(t, "moved")
	succeed(t, service(ownObjects), admin(unloadable+`CREATE ROLE "m, Staff"; CREATE ROLE m_web LOGIN BYPASSRLS CONNECTION LIMIT 3 PASSWORD 'one' VALID UNTIL '2100-01-01' IN ROLE "moved.user", pg_monitor;
		GRANT "m, Staff" TO m_web WITH ADMIN OPTION; ALTER ROLE m_web SET search_path = "my schema", public; ALTER ROLE m_web SET app.x = 'y'; COMMENT ON ROLE m_web IS 'ours';
		CREATE ROLE common; GRANT SELECT ON p TO common; ALTER ROLE common SET work_mem = '6MB';
		CREATE ROLE dba SUPERUSER; SET ROLE dba; CREATE PUBLICATION everything FOR ALL TABLES; CREATE FOREIGN DATA WRAPPER w; CREATE SERVER far FOREIGN DATA WRAPPER w;
		CREATE USER MAPPING FOR m_web SERVER far; CREATE MATERIALIZED VIEW sized AS SELECT s::int FROM sizes; CREATE TABLE audit (tag text);
		CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN INSERT INTO public.audit VALUES (tg_tag); END';
		CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION audit(); COMMENT ON EVENT TRIGGER audit IS 'all';`))
	to.query(t, "postgres", "CREATE ROLE common; GRANT CONNECT ON DATABASE postgres TO common")
	n, there := New(t.TempDir()), to.instance(t, "moved")
	move := func() {
		p := dumpOf(t, m, in)
		if want := []string{`SUPERUSER for role "dba" (rights over the whole server)`}; !slices.Equal(p.Left, want) {
			t.Errorf("left out: %q", p.Left)
		}
		p.Arrives = true
		succeed(t, n.Stop(t.Context(), there), n.Load(t.Context(), there, p), n.Verify(t.Context(), there, p), n.Start(t.Context(), there))
		const roles = `SELECT to_jsonb(a) - 'oid', rolconfig, shobj_description(oid, 'pg_authid'), ARRAY(SELECT roleid::regrole::text || admin_option FROM pg_auth_members WHERE member = a.oid ORDER BY 1)
			FROM pg_authid a JOIN pg_roles USING (oid) WHERE a.rolname = 'm_web'`
		to.expect(t, "moved", roles, from.query(t, "moved", roles))
	}
	move()
	if got, want := to.said(t, there), from.said(t, in); got != want {
		t.Errorf("moved is\n%s\nnot\n%s", got, want)
	}
	to.expect(t, "moved", "SELECT setdatabase <> 0, setconfig, (SELECT rolsuper FROM pg_roles WHERE rolname = 'dba') FROM pg_db_role_setting WHERE setrole = 'common'::regrole", "t|{work_mem=6MB}|f")
	// The server now has the roles of an earlier stay.
	succeed(t, admin("ALTER ROLE m_web NOBYPASSRLS PASSWORD 'two'; ALTER ROLE m_web RESET app.x; REVOKE pg_monitor FROM m_web"))
	there.Logins = in.Logins
	move()
	to.worksAsBefore(t, "moved")
}

// ofEarlierRelease has a description as 85000fe wrote it, and that release's grants on an extension.
func ofEarlierRelease(t *testing.T, from, to *cluster) {
	m, in, _, admin := from.used(t, "earlier")
	succeed(t, admin(`CREATE EXTENSION pg_stat_statements VERSION '1.6'; CREATE ROLE e_web IN ROLE "earlier.user";
		ALTER ROLE e_web IN DATABASE earlier SET work_mem = '5MB'; ALTER DATABASE earlier SET work_mem = '6MB'`), m.SetLogins(t.Context(), in))
	from.expect(t, "earlier", "SELECT count(*) FROM pg_proc WHERE proname LIKE 'pg_stat_statements%' AND proacl::text LIKE '%earlier%'", "0")
	succeed(t, admin(`GRANT ALL ON ALL ROUTINES IN SCHEMA public TO "earlier.user"`))
	p := dumpOf(t, m, in)
	d, err := describe(p)
	succeed(t, err)
	d.Extensions, d.WholeRoles, d.Roles = nil, false, []role{{Name: "e_web", In: []string{`"earlier.user"`}}, {Name: "earlier.user"}, {Name: "the app's of earlier"}}
	slices.Reverse(d.Settings)
	p.Facts["properties"] = d.digest()
	n, there := New(t.TempDir()), to.instance(t, "earlier")
	succeed(t, d.write(filepath.Join(p.Dir, propertiesFile)), n.Load(t.Context(), there, p), n.Start(t.Context(), there))
	to.expect(t, "earlier", `SET ROLE e_web; SELECT name FROM "my schema"."re cords"`, "first")
}

func importsWorking(t *testing.T, from, to *cluster) {
	m, in, service, admin := from.used(t, "exported")
	succeed(t, service(ownObjects), admin(unloadable+`CREATE SCHEMA ext; CREATE EXTENSION earthdistance SCHEMA ext CASCADE; CREATE EXTENSION dblink; CREATE PUBLICATION everything FOR ALL TABLES;
		CREATE ROLE i_web LOGIN CREATEDB PASSWORD 'x' IN ROLE pg_monitor; CREATE TABLE webs (); ALTER TABLE webs OWNER TO i_web;
		CREATE TABLE "el der" (); ALTER TABLE webs INHERIT "el der"; ALTER TABLE p1 OWNER TO i_web; ALTER ROLE i_web SET search_path = ext;
		CREATE ROLE neighbour; CREATE TABLE theirs (); ALTER TABLE theirs OWNER TO neighbour; ALTER DATABASE exported SET log_statement = 'none';`), m.SetLogins(t.Context(), in))
	p := activate.Payload{Dir: dumpOf(t, m, in).Dir}
	n, there, _, admin := to.used(t, "imported")
	succeed(t, admin(`CREATE ROLE neighbour; GRANT CONNECT ON DATABASE postgres TO neighbour; CREATE ROLE "imported.owner" BYPASSRLS IN ROLE neighbour`), n.Stop(t.Context(), there))
	if err := n.Load(t.Context(), there, p); !errors.Is(err, refusedExtensionError{"dblink"}) {
		t.Fatalf("loaded: %v", err)
	}
	succeed(t, n.Start(t.Context(), there), admin("CREATE EXTENSION dblink"), n.Stop(t.Context(), there), n.Load(t.Context(), there, p), n.Start(t.Context(), there))
	to.comesBack(t, n, there)
	to.worksAsBefore(t, "imported")
	to.expect(t, "imported", `SELECT tableowner FROM pg_tables WHERE tablename IN ('theirs', 'webs') ORDER BY tablename;
		SELECT rolcanlogin OR rolcreatedb OR pg_has_role(oid, 'pg_monitor', 'MEMBER') OR rolpassword IS NOT NULL, setconfig FROM pg_authid JOIN pg_db_role_setting ON setrole = oid WHERE rolname = 'i_web' LIMIT 1;
		SELECT source, to_regrole('"exported.user"') FROM pg_settings WHERE name = 'log_statement'`, "imported.owner\ni_web\nf|{search_path=ext}\ndefault|")
	to.expect(t, "imported", "SELECT puballtables, rolbypassrls, pg_has_role(rolname, 'neighbour', 'MEMBER') FROM pg_publication, pg_roles WHERE rolname = 'imported.owner'", "t|t|f")
	succeed(t, os.Truncate(filepath.Join(p.Dir, afterFile), 0), n.Stop(t.Context(), there))
	if err := n.Load(t.Context(), there, p); err == nil || !strings.Contains(err.Error(), "not complete") {
		t.Errorf("an archive that was cut off: %v", err)
	}
}

func overDamage(t *testing.T, c *cluster) {
	name := strings.Repeat("d", maxName)
	m, in := New(t.TempDir()), c.instance(t, name)
	in.Package = t.TempDir()
	succeed(t, m.Start(t.Context(), in))
	c.query(t, name, "CREATE TABLE t AS SELECT 1 AS i; CREATE ROLE d_web; GRANT SELECT ON t TO d_web")
	p := dumpOf(t, m, in)
	onDisk := func(harm func(path string) error) {
		path := filepath.Join(c.dir, "data", c.query(t, name, "CHECKPOINT; SELECT pg_relation_filepath('t')"))
		c.kill()
		succeed(t, harm(path))
		c.run(t)
	}
	for i, damage := range []func(){
		func() {
			onDisk(func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte{0xff}, 8192), 0o600) })
		},
		func() { onDisk(func(path string) error { return os.RemoveAll(filepath.Dir(path)) }) },
		func() {
			c.query(t, "postgres", "UPDATE pg_database SET datconnlimit = -2 WHERE datname = "+literal(name))
		}, // as by an interrupted DROP
	} {
		damage()
		succeed(t, m.Stop(t.Context(), in))
		if _, err := m.Dump(t.Context(), in, t.TempDir(), true); err == nil {
			t.Fatalf("damage %d is none", i)
		}
		succeed(t, m.Distrust(t.Context(), in, true), m.Load(t.Context(), in, p), m.Start(t.Context(), in), m.Tidy(t.Context(), in))
		c.expect(t, name, "TABLE t", "1")
		if kept, err := m.Damaged(t.Context(), in); err != nil || len(kept) != i+1 {
			t.Fatalf("after damage %d: %q, %v", i, kept, err)
		}
	}
	in.ConfinedSQL = true // a role that the damaged copies use is still the package's own
	own, err := m.find(t.Context(), in)
	succeed(t, err)
	succeed(t, own.newPackageSQLRunner(in).runFile(t.Context(), name, strings.NewReader("ALTER ROLE d_web CONNECTION LIMIT 3;")))
	succeed(t, m.DropDamaged(t.Context(), in))
	c.expect(t, name, "SELECT datname FROM pg_database WHERE datname LIKE 'ddd%'", name)
}

const (
	fruit       = "CREATE TABLE fruit AS SELECT unnest(ARRAY['apple', 'Banana', 'Äpfel']) AS name;"
	sortedFruit = "SELECT string_agg(name, ' ' ORDER BY name) FROM fruit;"

	byCodePoint, inGerman, inSwedish = "Banana apple Äpfel\n", "Äpfel apple Banana\n", "apple Banana Äpfel\n"
)

func sortsByItsLocale(t *testing.T, c *cluster) {
	for locale, want := range map[string]string{"sv-SE": inSwedish, "C": byCodePoint} {
		in := c.instance(t, "sorted "+locale)
		in.Package, in.Settings["locale"] = "", locale
		succeed(t, New(t.TempDir()).Start(t.Context(), in))
		if got, err := c.sql(t.Context(), in, fruit+sortedFruit); got != want {
			t.Errorf("%s: %q, want %q: %v", locale, got, want, err)
		}
	}
}
