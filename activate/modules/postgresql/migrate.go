package postgresql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/migration"
)

// migrate runs the package's pending migrations. Before the start, the database has a name that no client knows.
func (m *Module) migrate(ctx context.Context, in activate.Instance, c component) error {
	name := c.state()
	return c.admit(ctx, name, func() error {
		files := c.newPackageSQLRunner(in)
		if err := files.restoreOwnerMemberships(ctx, name); err != nil {
			return err
		}
		return registry.RunMigrations(ctx, in, migration.PostgreSQL, migrated{files, name})
	})
}

// migrated runs a database's migrations, and records them in the schema isonomia.
type migrated struct {
	packageSQLRunner
	name string
}

func (d migrated) Done(ctx context.Context) (all []migration.Done, err error) {
	c := d.psql(d.name)
	c.Stdin = strings.NewReader(pinned + `SELECT to_regclass('isonomia.migrations') IS NOT NULL AS there \gset
\if :there
` + vet + `SELECT json_build_array(name, digest, compatible, done IS NOT NULL, error) FROM isonomia.migrations ORDER BY name;
\endif
`)
	out, err := runner.Output(ctx, c)
	if err != nil {
		return nil, err
	}
	rows, err := dbserver.Rows(out)
	for _, r := range rows {
		all = append(all, migration.Done{Name: r.Text(0), Digest: r.Text(1), Compatible: r.Text(2) == "true", Finished: r.Text(3) == "true", Error: r.Text(4)})
	}
	return all, err
}

// vet makes the table of migrations the administrator's alone, and refuses one that could run code. A service or an archive may have made it.
const vet = `DO $$ DECLARE
	supers oid[] := ARRAY(SELECT oid FROM pg_roles WHERE rolsuper);
	t oid;
	who text;
BEGIN
	IF NOT EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = 'isonomia' AND relname = 'migrations' AND ARRAY[nspowner, relowner] <@ supers) THEN
		ALTER SCHEMA isonomia OWNER TO CURRENT_USER;
		ALTER TABLE isonomia.migrations OWNER TO CURRENT_USER;
	END IF;
	LOCK isonomia.migrations IN ROW EXCLUSIVE MODE;
	t := to_regclass('isonomia.migrations');
	FOR who IN SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END FROM pg_class, aclexplode(relacl)
		WHERE oid = t AND grantee <> relowner AND privilege_type IN ('TRIGGER', 'REFERENCES')
		UNION SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END FROM pg_attribute, aclexplode(attacl) WHERE attrelid = t LOOP
		EXECUTE format('REVOKE TRIGGER, REFERENCES ON isonomia.migrations FROM %s CASCADE', who);
	END LOOP;
	IF EXISTS (SELECT FROM pg_class WHERE oid = t AND (relkind <> 'r' OR relchecks > 0 OR reloftype <> 0)
		UNION ALL SELECT FROM pg_trigger WHERE tgrelid = t
		UNION ALL SELECT FROM pg_rewrite WHERE ev_class = t
		UNION ALL SELECT FROM pg_inherits WHERE t IN (inhrelid, inhparent)
		UNION ALL SELECT FROM pg_statistic_ext WHERE stxrelid = t
		UNION ALL SELECT FROM pg_index WHERE indrelid = t AND (indexprs IS NOT NULL OR indpred IS NOT NULL)
		UNION ALL SELECT FROM pg_attrdef WHERE adrelid = t AND pg_get_expr(adbin, t) NOT IN ('now()', '"now"()', $e$''::text$e$, $e$''::"text"$e$)
		UNION ALL SELECT FROM pg_attribute WHERE attrelid = t AND attnum > 0 AND NOT attisdropped AND atttypid <> ALL ('{text,bool,timestamptz}'::regtype[]))
		OR (SELECT count(*) FROM pg_attribute WHERE attrelid = t AND attname IN ('name', 'digest', 'compatible', 'done', 'error')) <> 5 THEN
		RAISE 'isonomia.migrations is not the plain table that Isonomia makes: remove what was added to it';
	END IF;
END $$;
`

// remember creates the table of migrations.
const remember = `SET client_min_messages = warning;
CREATE SCHEMA IF NOT EXISTS isonomia;
CREATE TABLE IF NOT EXISTS isonomia.migrations (name text PRIMARY KEY, digest text NOT NULL, compatible boolean NOT NULL, begun timestamptz NOT NULL DEFAULT now(), done timestamptz, error text NOT NULL DEFAULT '');
RESET client_min_messages;
`

func (d migrated) Run(ctx context.Context, m migration.Migration, text io.Reader) error {
	before := d.withAdminRightsSQL(fmt.Sprintf("ALTER DATABASE %s RESET %s;\n%sINSERT INTO isonomia.migrations (name, digest, compatible) VALUES (%s, %s, %v);",
		identifier(d.name), markHolds, remember+vet, literal(m.Name), literal(m.Digest), m.Compatible)) + "\nRESET ALL; RESET role;\n"
	// This statement has the migration's search path, so each name has its schema.
	done := fmt.Sprintf("UPDATE isonomia.migrations SET done = pg_catalog.clock_timestamp() WHERE name OPERATOR(pg_catalog.=) %s;", literal(m.Name))
	after := "\n;\nSET role = none; " + d.withAdminRightsSQL(done) + " RESET role;\n"
	if !m.Alone {
		before, after = "BEGIN;\n"+before, after+"COMMIT;\n"
	}
	err := d.runFile(ctx, d.name, io.MultiReader(strings.NewReader(pinned+before), text, strings.NewReader(after)))
	if err == nil || !m.Alone {
		return err
	}
	note := fmt.Sprintf("UPDATE isonomia.migrations SET error = %s WHERE name = %s;\n", literal(err.Error()), literal(m.Name))
	return errors.Join(err, d.administer(context.WithoutCancel(ctx), d.name, note))
}
