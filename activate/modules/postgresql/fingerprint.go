package postgresql

import (
	"bufio"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

const maxLine = 1 << 20 // bytes of an answer

// transaction is a psql session whose transaction stays open while its snapshot is used.
type transaction struct {
	snapshot string
	versions []string // see listObjectVersionsSQL
	ask      io.Writer
	lines    *bufio.Scanner
	end      func() error
}

// users is a condition for schemas that are not the server's own.
const users = `nspname NOT LIKE 'pg\_%' AND nspname <> 'information_schema'`

// beginLooking begins the transaction of the script looking.
const beginLooking = pinned + `BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT json_build_array('client', set_config('client_encoding', CASE WHEN getdatabaseencoding() IN ('SQL_ASCII', 'MULE_INTERNAL') THEN getdatabaseencoding() ELSE 'UTF8' END, true));
SET LOCAL session_replication_role = replica; SET LOCAL row_security = off; SET LOCAL datestyle = ISO; SET LOCAL intervalstyle = postgres; SET LOCAL timezone = UTC;
SET LOCAL extra_float_digits = 3; SET LOCAL bytea_output = hex; SET LOCAL lc_monetary = 'C'; SET LOCAL xmloption = content; SET LOCAL constraint_exclusion = off;
`

// looking is the script that prints a database's fingerprint, except its schema, one answer per line. Rows are hashed as text, under fixed
// settings, with columns sorted by name because a dump may reorder them. All schemas are searched, because an index may use a function that
// calls unqualified names. Hash partitions count as one table: a row's partition may depend on internal ids, such as those of enum values.
const looking = `SELECT json_build_array('snapshot', pg_export_snapshot());
` + properties + sequences + `
SELECT json_build_array('objects', (SELECT count(*)::text FROM pg_largeobject_metadata) || ' ' ||
	coalesce(sum(hashtextextended(loid || ' ' || pageno || ' ' || encode(btrim(data, '\x00'), 'hex'), 0)), 0)) FROM pg_largeobject WHERE btrim(data, '\x00') <> '';
WITH RECURSIVE hashed (root, part) AS (SELECT inhparent, inhrelid FROM pg_inherits JOIN pg_partitioned_table ON partrelid = inhparent AND partstrat = 'h'
	UNION SELECT root, inhrelid FROM pg_inherits JOIN hashed ON inhparent = part)
SELECT format($$` + summing + `$$, coalesce(CASE relkind WHEN 'p' THEN ` + partitions + ` END, format('ONLY %I.%I', nspname, relname)), nspname || '.' || relname, columns,
		` + path + `, ` + reader + `), 'SELECT pg_temp.summed()', 'ROLLBACK TO summing; RELEASE summing'
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_roles r ON r.oid = relowner,
		LATERAL (SELECT string_agg(format('t.%I', attname), ',' ORDER BY attname COLLATE "C") AS columns FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) a
	WHERE (relkind = 'r' OR relkind = 'p' AND c.oid IN (SELECT partrelid FROM pg_partitioned_table WHERE partstrat = 'h')) AND c.oid NOT IN (SELECT part FROM hashed) AND ` + users + `
	AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e')
	ORDER BY nspname, relname \gexec
SELECT json_build_array('end');
`

// partitions is the rows of a table's partitions in the snapshot. A query of the table itself would read those that it has now.
const partitions = `(SELECT '(' || string_agg(format('SELECT %s FROM ONLY %s t', columns, part::regclass), ' UNION ALL ') || ')'
	FROM hashed JOIN pg_class p ON p.oid = part WHERE root = c.oid AND p.relkind = 'r')`

// summing prepares the sum of one table. The planner runs the functions of its indexes, statistics and partition keys, so the
// query runs as reader. The administrator's view shows all rows, regardless of grants and policies. SECURITY DEFINER forbids a
// change of role. The rollback undoes anything that a function leaves behind, such as settings and cursors.
const summing = `SAVEPOINT summing;
CREATE TEMP VIEW summed AS SELECT json_build_array('rows', %2$L::text, count(*), coalesce(sum(hashtextextended(ROW(%3$s)::text, 0)), 0)::text) FROM %1$s t;
CREATE FUNCTION pg_temp.summed() RETURNS json LANGUAGE sql SECURITY DEFINER SET search_path = %4$s AS 'TABLE pg_temp.summed';
GRANT SELECT ON pg_temp.summed TO %5$s; ALTER FUNCTION pg_temp.summed() OWNER TO %5$s; SET LOCAL transaction_read_only = on`

// reader is the table's owner. A superuser's function may call an overload, so a weaker role reads where other roles own code.
const reader = `coalesce(CASE WHEN rolsuper AND EXISTS (SELECT FROM pg_roles o WHERE NOT o.rolsuper AND o.oid IN
	(SELECT proowner FROM pg_proc UNION SELECT oprowner FROM pg_operator UNION SELECT typowner FROM pg_type WHERE typtype = 'd')) THEN to_regrole('pg_read_all_data') END, relowner::regrole)`

// sequences are not transactional: they are read before and after a dump, and not compared if they changed.
const sequences = `SELECT json_build_array('sequences', count(*) || ' ' || coalesce(sum(hashtextextended(schemaname || '.' || sequencename || ' ' || coalesce(last_value::text, ''), 0)), 0), coalesce(sum(last_value), 0)::text) FROM pg_sequences;`

// path is all schemas, as search_path takes them.
const path = `coalesce((SELECT pg_catalog.string_agg(pg_catalog.quote_ident(nspname), ', ' ORDER BY nspname <> 'public', nspname) FROM pg_catalog.pg_namespace WHERE ` + users + `), 'pg_catalog')`

// connect starts a session.
func connect(ctx context.Context, s server, name string) (*transaction, error) {
	stdin, feed, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	out, stdout, err := os.Pipe()
	if err != nil {
		feed.Close()
		return nil, err
	}
	c := s.psql(name)
	c.Stdin, c.Stdout, c.Timeout = stdin, stdout, dbserver.LoadTimeout
	wait, err := runner.Start(ctx, c)
	stdout.Close() // so that reading ends with psql
	if err != nil {
		feed.Close()
		out.Close()
		return nil, err
	}
	t := &transaction{ask: feed, lines: bufio.NewScanner(out)}
	t.lines.Buffer(nil, maxLine)
	t.end = sync.OnceValue(func() error {
		_, _ = io.WriteString(feed, "ROLLBACK;\n") // fails, in psql, if the server has gone
		feed.Close()
		out.Close()
		return wait()
	})
	return t, nil
}

// query runs statements, of which only the last may print much, and returns their answer.
func (t *transaction) query(statements string) ([]dbserver.Row, error) {
	const end = "end of the answer"
	if _, err := io.WriteString(t.ask, statements+"\n\\echo "+end+"\n"); err != nil {
		return nil, errors.Join(err, t.end())
	}
	var all []dbserver.Row
	for t.lines.Scan() {
		if t.lines.Text() == end {
			return all, nil
		}
		rows, err := dbserver.Rows(t.lines.Text())
		if err != nil {
			return nil, errors.Join(err, t.end())
		}
		all = append(all, rows...)
	}
	return nil, errors.Join(errors.New("psql ended"), t.lines.Err(), t.end())
}

// begin begins a transaction with the statements first, exports its snapshot and starts the script looking.
func begin(ctx context.Context, s server, name, first string) (*transaction, error) {
	t, err := connect(ctx, s, name)
	if err != nil {
		return nil, err
	}
	// Shorter than a pipe's buffer.
	if _, err := io.WriteString(t.ask, beginLooking+first+looking); err != nil {
		return nil, errors.Join(err, t.end())
	}
	for t.lines.Scan() {
		rows, err := dbserver.Rows(t.lines.Text())
		if err != nil {
			return nil, errors.Join(err, t.end())
		}
		if len(rows) == 1 && rows[0].Text(0) == "versions" {
			t.versions = append(t.versions, rows[0].Text(1))
		}
		if len(rows) == 1 && rows[0].Text(0) == "snapshot" {
			t.snapshot = rows[0].Text(1)
			return t, nil
		}
	}
	return nil, errors.Join(errors.New("begin a transaction: psql exited"), t.end())
}

// finish ends the transaction, which must have lived as long as the dump that is compared with the facts.
// dumped is the sum of the sequences in the dump, which lacks those of extensions.
func (t *transaction) finish(facts map[string]string, dumped string) error {
	row, err := t.query(sequences)
	if err := errors.Join(err, t.end()); err != nil {
		return err
	}
	if len(row) != 1 || row[0].Text(1) != facts["sequences"] || row[0].Text(2) != dumped {
		delete(facts, "sequences")
	}
	return nil
}

// look reads the output of the script looking.
func (t *transaction) look() (*description, map[string]string, error) {
	var p description
	rows, sums, facts := dbserver.Tally{}, map[string]string{}, map[string]string{}
	for t.lines.Scan() {
		answer, err := dbserver.Rows(t.lines.Text())
		if err != nil {
			return nil, nil, err
		}
		for _, row := range answer {
			switch kind := row.Text(0); kind {
			case "objects", "sequences":
				facts[kind] = row.Text(1)
			case "rows":
				if rows[row.Text(1)], err = row.Count(2); err != nil {
					return nil, nil, err
				}
				sums[row.Text(1)] = row.Text(3)
			case "end":
				maps.Copy(facts, rows.Facts())
				facts["data"] = dbserver.Digest(sums)
				for _, name := range slices.Sorted(maps.Keys(sums)) {
					if _, told := facts["rows."+name]; told {
						facts["data."+name] = sums[name]
					}
				}
				facts["encoding"], facts["collate"], facts["ctype"] = p.Encoding, p.Collate, p.CType
				facts["properties"] = p.digest()
				return &p, facts, nil
			default:
				if err := p.add(row); err != nil {
					return nil, nil, err
				}
			}
		}
	}
	return nil, nil, errors.Join(t.lines.Err(), errors.New("inspect the database: psql exited"))
}
