package postgresql

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

// violatedPartitions has rows against the foreign keys of a service's table and of the administrator's.
func violatedPartitions(t *testing.T, from, to *cluster) {
	const tables = `CREATE SCHEMA %; CREATE TABLE %.p (i int PRIMARY KEY) PARTITION BY LIST (i); CREATE TABLE %.p1 PARTITION OF %.p DEFAULT; CREATE TABLE %.q (j int PRIMARY KEY);
		CREATE TABLE %."K" (i int CONSTRAINT "it's" REFERENCES %.p ON DELETE CASCADE, j int REFERENCES %.q, sound int REFERENCES %.q) PARTITION BY LIST (i);
		CREATE TABLE %.k1 PARTITION OF %."K" FOR VALUES IN (1); CREATE TABLE %.k2 PARTITION OF %."K" DEFAULT PARTITION BY LIST (j); CREATE TABLE %.k3 PARTITION OF %.k2 DEFAULT;
		COMMENT ON CONSTRAINT "it's" ON %."K" IS 'ü'; INSERT INTO %.p VALUES (3); INSERT INTO %."K" VALUES (3);`
	m, in, service, admin := from.used(t, "parted")
	succeed(t, service(strings.ReplaceAll(tables, "%", "a")), admin(strings.ReplaceAll(tables, "%", "b")+
		`SET session_replication_role = replica; INSERT INTO a."K" VALUES (1, 1), (2, 2); INSERT INTO b."K" VALUES (1, 1), (2, 2)`))
	p := dumpOf(t, m, in)
	n, there := New(t.TempDir()), to.instance(t, "parted")
	for _, p := range []activate.Payload{p, {Dir: p.Dir}} {
		succeed(t, n.Stop(t.Context(), there), n.Load(t.Context(), there, p), n.Start(t.Context(), there))
		const keys = `SELECT conrelid::regclass::text, conname, convalidated, obj_description(oid) FROM pg_constraint WHERE contype = 'f' AND conparentid = 0 ORDER BY 1, 2`
		to.expect(t, "parted", keys, from.query(t, "parted", keys))
		to.expect(t, "parted", `DELETE FROM a.p; SELECT count(*) FROM a."K"`, "2")
		if _, err := to.sql(t.Context(), there, `INSERT INTO a."K" VALUES (4)`); err == nil || !strings.Contains(err.Error(), "violates") {
			t.Errorf("a new row against the key: %v", err)
		}
	}
}

func omitsDerived(t *testing.T, from, to *cluster) {
	m, in, service, admin := from.used(t, "derived")
	n, there := New(t.TempDir()), to.instance(t, "derived")
	var omitted string
	omit := func(what string) { omitted += what + "\n" }
	refused := func(p activate.Payload, why string) {
		t.Helper()
		if err := n.Load(t.Context(), there, p); err == nil || !strings.Contains(err.Error(), why) || omitted != "" {
			t.Fatalf("%v, without %q", err, omitted)
		}
	}
	loaded := func(p activate.Payload, rows string, without ...string) {
		t.Helper()
		succeed(t, n.Load(t.Context(), there, p), n.Verify(t.Context(), there, p), n.Start(t.Context(), there))
		to.expect(t, "derived", "TABLE sound", rows)
		for _, what := range without {
			if !strings.Contains(omitted, what) {
				t.Errorf("%s is not among\n%s", what, omitted)
			}
		}
		omitted = ""
		succeed(t, n.Stop(t.Context(), there))
	}

	succeed(t, service(`CREATE TABLE t (i int PRIMARY KEY); CREATE TABLE k (i int REFERENCES t); COMMENT ON CONSTRAINT t_pkey ON t IS 'x'; ALTER TABLE t CLUSTER ON t_pkey;
		CREATE MATERIALIZED VIEW ratio AS SELECT 1 / i FROM t; CREATE MATERIALIZED VIEW sound AS SELECT count(*) FROM t; INSERT INTO t VALUES (0)`),
		admin("CREATE MATERIALIZED VIEW above AS TABLE ratio"))
	p := dumpOf(t, m, in)
	refused(p, "division by zero")
	p.Omit = omit
	loaded(p, "1", "the rows of materialized view public.ratio (division by zero)", "public.above")

	const unique = "UPDATE pg_index SET indisunique = NOT indisunique WHERE indrelid = 't'::regclass;\n"
	succeed(t, admin(unique+"INSERT INTO t VALUES (0);\n"+unique))
	p = dumpOf(t, m, in)
	p.Omit = omit
	refused(p, "could not create unique index")
	p.Salvage = true
	loaded(p, "2", "ADD CONSTRAINT t_pkey (could not create", "k_i_fkey")

	d, err := describe(p)
	succeed(t, err)
	d.Collate = "xx_XX.UTF-8"
	succeed(t, d.write(filepath.Join(p.Dir, propertiesFile)))
	if err := n.Load(t.Context(), there, p); !errors.Is(err, activate.ErrUntried) || !strings.Contains(err.Error(), d.Collate) {
		t.Errorf("with a locale that the server lacks: %v", err)
	}
}
