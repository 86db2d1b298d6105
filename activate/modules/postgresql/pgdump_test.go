package postgresql

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

const (
	oldShop = `CREATE ROLE "Old Shop"; CREATE ROLE old_reports;
CREATE DATABASE "old shop's" OWNER "Old Shop" TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'de-DE';
ALTER DATABASE "old shop's" SET search_path = "My Shop", public; ALTER DATABASE "old shop's" SET log_statement = 'all';
ALTER ROLE old_reports IN DATABASE "old shop's" SET work_mem = '1MB';
GRANT CONNECT ON DATABASE "old shop's" TO old_reports; COMMENT ON DATABASE "old shop's" IS 'ours';`
	oldContents = `CREATE EXTENSION citext SCHEMA public; SET ROLE "Old Shop"; CREATE SCHEMA "My Shop";` + fruit + `
CREATE TYPE mood AS ENUM ('good'); CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TYPE pair AS (a int, b int); CREATE TYPE span AS RANGE (subtype = float8);
CREATE TABLE orders (id serial PRIMARY KEY, n int GENERATED ALWAYS AS IDENTITY, who citext); INSERT INTO orders (who) VALUES (E'a\nDROP TABLE b;');
CREATE TABLE parts (n int) PARTITION BY RANGE (n); CREATE TABLE part PARTITION OF parts DEFAULT;
CREATE VIEW grouped AS SELECT id, who FROM orders GROUP BY id; CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM orders;
CREATE FUNCTION one() RETURNS int LANGUAGE sql AS 'SELECT 1'; CREATE AGGREGATE total(int) (sfunc = int4pl, stype = int); CREATE STATISTICS both_ids ON id, n FROM orders;
SELECT lo_from_bytea(0, 'large');
GRANT SELECT ON fruit TO old_reports; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO old_reports;`

	askImported = `SELECT (SELECT string_agg(DISTINCT pg_get_userbyid(relowner), ' ') FROM pg_class WHERE relnamespace = '"My Shop"'::regnamespace),
	has_table_privilege('old_reports', '"My Shop".fruit', 'SELECT'), (SELECT rolcanlogin FROM pg_roles WHERE rolname = 'old_reports'),
	EXISTS (SELECT FROM pg_stats WHERE tablename = 'fruit'), (SELECT count(*) FROM "My Shop".grouped), current_setting('log_statement'), to_regclass('fruit') IS NOT NULL;
SET search_path = "My Shop";` + sortedFruit
)

// dumpOf runs pg_dump on an instance's database.
func (c *cluster) dumpOf(t *testing.T, in activate.Instance, options string) []byte {
	t.Helper()
	dump := c.command("pg_dump", strings.Fields(options)...)
	dump.Env = append(dump.Env, "PGHOST="+c.dir, "PGUSER=postgres", "PGPASSWORD="+password, "PGDATABASE="+in.Service)
	out, err := dump.Output()
	succeed(t, err)
	return out
}

// fromPgDump loads what pg_dump writes of a database whose roles are gone by then.
func fromPgDump(t *testing.T, c *cluster) {
	ctx, admin, old := t.Context(), activate.Instance{Service: "postgres", Settings: c.settings()}, activate.Instance{Service: "old shop's", Settings: c.settings()}
	run := func(in activate.Instance, statements string) string {
		t.Helper()
		out, err := c.sql(ctx, in, statements)
		succeed(t, err)
		return out
	}
	run(admin, oldShop)
	run(old, oldContents)
	plain, custom, created := c.dumpOf(t, old, "--clean --no-owner"), c.dumpOf(t, old, "--format=custom"), c.dumpOf(t, old, "--clean --create --inserts")
	run(old, "ALTER TABLE orders ENABLE ROW LEVEL SECURITY")
	secured := c.dumpOf(t, old, "--create")
	run(admin, `DROP DATABASE "old shop's"; DROP ROLE "Old Shop", old_reports`)
	foreign := bytes.Replace(secured, []byte("LOCALE = 'C.UTF-8'"), []byte("LOCALE = 'xx_XX.UTF-8'"), 1)

	in, m := c.instance(t, "brought"), New(t.TempDir())
	in.Package = ""
	succeed(t, m.Start(ctx, in), m.Stop(ctx, in))
	ran := filepath.Join(c.dir, "ran by a dump")
	for want, dump := range map[string][]byte{
		"xx_XX":             foreign,
		"restricted":        bytes.Replace(plain, []byte("\nCREATE SCHEMA"), []byte("\n\\! touch '"+ran+"'\nCREATE SCHEMA"), 1),
		"permission denied": bytes.Replace(plain, []byte("\nCREATE SCHEMA"), []byte("\nCREATE ROLE more;\nCREATE SCHEMA"), 1),
	} {
		p, _ := statetest.Imported(t, Type, dump)
		if err := m.Load(ctx, in, p); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	if _, err := os.Stat(ran); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a dump ran a program: %v", err)
	}

	in.Settings["locale"] = "sv"
	for _, x := range []struct {
		name     string
		dump     []byte
		warnings int
		want     string
	}{
		{"plain", plain, 1, "brought.user|t|f|t|1|none|f\n" + inSwedish},
		{"with a locale that the server lacks", foreign, 0, "brought.owner|t|f|t|1|none|t\n" + inSwedish},
		{"with --create", created, 0, "brought.user|t|f|t|1|none|t\n" + inGerman},
		{"custom", custom, 0, "brought.user|t|f|t|1|none|t\n" + inGerman},
	} {
		p, warnings := statetest.Imported(t, Type, x.dump)
		succeed(t, m.Load(ctx, in, p), m.Start(ctx, in))
		if got := run(in, askImported); got != x.want || len(warnings) != x.warnings {
			t.Errorf("%s: %q, want %q; warnings: %q", x.name, got, x.want, warnings)
		}
		succeed(t, m.Stop(ctx, in))
	}
	own, err := m.Dump(ctx, in, t.TempDir(), true) // from here on the state is ours
	own.Arrives = true
	succeed(t, err, m.Load(ctx, in, own), m.Delete(ctx, in))
}

// FuzzRawDump: whatever a dump says of its database, the statements that the administrator gets have no zero byte.
func FuzzRawDump(f *testing.F) {
	f.Add("CREATE DATABASE \"a b\" WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE = 'it''s';\nALTER DATABASE a SET search_path TO 'a', '';\nGRANT ALL ON t TO a, \"\x00\";\n")
	f.Fuzz(func(t *testing.T, dump string) {
		d, a := &description{raw: true}, plainArchive()
		a.fixer.sourceDescription = d
		err := rewriteDump(io.Discard, strings.NewReader(dump), func(s dumpStatement) string {
			d.recordStatement(s)
			return a.stripOwnership(s) + a.keepOnlyOwnership(s)
		})
		said := d.create(nil, providersSince) + d.apply("db")
		for _, r := range d.Roles {
			said += made(r.Name)
		}
		if err != nil || strings.Contains(said, "\x00") {
			t.Errorf("%q, %v", said, err)
		}
	})
}

func TestASectionIsSuitedAndTrimmedInPiecesOfAnySize(t *testing.T) {
	for _, rows := range []string{"", strings.Repeat("row\n", 200) + transactionTimeoutLine + complete + strings.Repeat("row\n", 100)} {
		for _, piece := range []int{1, 100, 1 << 16} {
			pass := func(text string) (string, error) {
				var out strings.Builder
				w := &sectionWriter{w: &out}
				for b := range slices.Chunk([]byte(text), piece) {
					_, err := w.Write(b)
					succeed(t, err)
				}
				err := w.end("data")
				return out.String(), err
			}
			if got, err := pass("--" + transactionTimeoutLine + rows + complete + "\n\\unrestrict key\n"); err != nil || got != "--\n--  transaction_timeout = 0;\n"+rows+complete {
				t.Errorf("in pieces of %d: %q, %v", piece, got, err)
			}
			if _, err := pass("--" + transactionTimeoutLine + rows); err == nil {
				t.Errorf("in pieces of %d: a section that was cut off passes", piece)
			}
		}
	}
}
