package mysql

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// table is a table or a sequence of a database.
type table struct {
	name      string
	sequence  bool
	versioned bool     // its history is part of it
	period    bool     // it declares its own ROW START and ROW END columns
	columns   []string // those that can be written, quoted
	values    []string // for each column, an expression that prints its value as a literal
	key       []string // columns of the primary key, quoted
}

const maxInsert = 1 << 20 // bytes of a statement, unless one row is longer

// tables returns the tables of a database, sorted by name.
func (s server) tables(ctx context.Context, name string) ([]table, error) {
	rows, err := s.read(ctx, fmt.Sprintf(`SELECT JSON_ARRAY('table', TABLE_NAME, TABLE_TYPE) FROM information_schema.TABLES WHERE TABLE_SCHEMA = %[1]s AND TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED', 'SEQUENCE') ORDER BY TABLE_NAME;
		SELECT JSON_ARRAY('column', TABLE_NAME, COLUMN_NAME, DATA_TYPE, IFNULL(GENERATION_EXPRESSION, '')) FROM information_schema.COLUMNS
			WHERE TABLE_SCHEMA = %[1]s AND (IS_GENERATED = 'NEVER' OR GENERATION_EXPRESSION IN ('ROW START', 'ROW END')) ORDER BY TABLE_NAME, ORDINAL_POSITION;
		SELECT JSON_ARRAY('key', TABLE_NAME, COLUMN_NAME) FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = %[1]s AND INDEX_NAME = 'PRIMARY' ORDER BY TABLE_NAME, SEQ_IN_INDEX;`, literal(name)))
	if err != nil {
		return nil, err
	}
	var all []table
	at := map[string]int{}
	for _, r := range rows {
		i, ok := at[r.Text(1)]
		switch {
		case r.Text(0) == "table":
			at[r.Text(1)] = len(all)
			all = append(all, table{name: r.Text(1), versioned: r.Text(2) == "SYSTEM VERSIONED", sequence: r.Text(2) == "SEQUENCE"})
		case !ok: // a view
		case r.Text(0) == "column":
			all[i].add(r.Text(2), r.Text(3))
			if r.Text(4) != "" {
				all[i].period = true
				if r.Text(3) == "bigint" {
					return nil, fmt.Errorf("table %q has its history by transactions, not by time: it cannot be copied", r.Text(1))
				}
			}
		default:
			all[i].key = append(all[i].key, identifier(r.Text(2)))
		}
	}
	for i := range all {
		if t := &all[i]; t.versioned && !t.period {
			t.add("row_start", "timestamp")
			t.add("row_end", "timestamp")
		}
	}
	return all, nil
}

// add adds a column. Client programs round FLOATs and convert character sets. So a FLOAT is printed as a DOUBLE, and
// other values that are not numbers as raw bytes.
func (t *table) add(column, typ string) {
	c := identifier(column)
	t.columns = append(t.columns, c)
	switch typ {
	case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year":
		t.values = append(t.values, "IFNULL(CAST("+c+" AS CHAR), 'NULL')")
	case "float", "double":
		t.values = append(t.values, "IFNULL(CAST("+c+" + 0e0 AS CHAR), 'NULL')")
	case "bit", "enum", "set":
		t.values = append(t.values, "IFNULL(CAST("+c+" + 0 AS CHAR), 'NULL')")
	default:
		t.values = append(t.values, `REPLACE(QUOTE(CAST(`+c+` AS BINARY)), '\n', '\\n')`)
	}
}

// tooLarge stands for the hash of a row beyond max_allowed_packet, and makes its table's sum negative. For such a value the
// server only warns, and prints NULL.
const tooLarge = "-1000000000000000000000000000000000000"

// script returns statements that print all rows, each on a line that begins with "(". A line that begins with "[" has
// their number and the sum of their hashes.
func script(name string, tables []table, rows bool) string {
	var b strings.Builder
	b.WriteString("SET SESSION sql_mode = '', time_zone = '+00:00', lock_wait_timeout = 60;\nSET NAMES binary;\nSTART TRANSACTION WITH CONSISTENT SNAPSHOT;\n")
	for i, t := range tables {
		from := identifier(name) + "." + identifier(t.name)
		if t.sequence {
			fmt.Fprintf(&b, "SELECT '[', %d, 1, next_not_cached_value FROM %s;\n", i, from)
			continue
		}
		if t.versioned {
			from += " FOR SYSTEM_TIME ALL"
		}
		row := strings.Join(t.values, ", ',', ")
		if rows {
			order := ""
			if len(t.key) > 0 {
				order = " ORDER BY " + strings.Join(t.key, ", ")
			}
			fmt.Fprintf(&b, "SELECT '(', %s, ')' FROM %s%s;\n", row, from, order)
		}
		fmt.Fprintf(&b, "SELECT '[', %d, COUNT(*), IFNULL(SUM(IFNULL(CAST(CONV(LEFT(MD5(CONCAT(%s)), 15), 16, 10) AS UNSIGNED), %s)), 0) FROM %s;\n",
			i, row, tooLarge, from)
	}
	b.WriteString("COMMIT;\nSELECT '[end';\n")
	return b.String()
}

// say writes all rows to w as statements, in one transaction, and returns their facts. If w is nil, it only computes the facts.
func (s server) say(ctx context.Context, name string, tables []table, w io.Writer) (map[string]string, error) {
	defer s.packets(ctx)()
	r, out, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	c := s.batch("--raw", "--skip-column-names", "--quick")
	c.Stdin, c.Stdout, c.Timeout = strings.NewReader(script(name, tables, w != nil)), out, dbserver.LoadTimeout
	wait, err := runner.Start(ctx, c)
	out.Close()
	if err != nil {
		return nil, err
	}
	rows := w != nil
	if !rows {
		w = io.Discard
	}
	facts, err := statements(r, w, tables, rows)
	r.Close()
	return facts, errors.Join(err, wait())
}

const forRows = "SET NAMES binary;\nSET SESSION sql_mode = 'NO_AUTO_VALUE_ON_ZERO', time_zone = '+00:00', foreign_key_checks = 0, unique_checks = 0, check_constraint_checks = 0;\n"

// statements turns the output of script into INSERT statements, and its sums into facts. rows says that the output includes the rows.
func statements(r io.Reader, w io.Writer, tables []table, rows bool) (map[string]string, error) {
	in, out := bufio.NewReaderSize(r, 1<<16), bufio.NewWriterSize(w, 1<<16)
	counts, sums := dbserver.Tally{}, map[string]string{}
	at, long := 0, 0 // the current table; bytes of the statement so far
	said := int64(0) // rows of the current table so far
	_, _ = out.WriteString(forRows)
	if slices.ContainsFunc(tables, func(t table) bool { return t.versioned }) {
		_, _ = out.WriteString("SET SESSION system_versioning_insert_history = 1;\n")
	}
	for start := true; ; {
		line, err := in.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return nil, fmt.Errorf("the server did not send all rows: %w", err)
		}
		whole := err == nil
		if start && bytes.HasPrefix(line, []byte("[")) {
			if long > 0 {
				_, _ = out.WriteString(";\n")
				long = 0
			}
			if string(line) == "[end\n" {
				break
			}
			fields := strings.Split(strings.TrimSuffix(string(line), "\n"), "\t")
			if len(fields) != 4 || at >= len(tables) || fields[1] != strconv.Itoa(at) {
				return nil, fmt.Errorf("unexpected answer from the server: %.100q", line)
			}
			t := tables[at]
			if !t.sequence && strings.HasPrefix(fields[3], "-") {
				return nil, fmt.Errorf("a row of table %q is larger than the server's max_allowed_packet allows: raise that setting", t.name)
			}
			if t.sequence {
				fmt.Fprintf(out, "DO SETVAL(%s, %s, 0);\n", identifier(t.name), fields[3])
			} else if counts[t.name], err = strconv.ParseInt(fields[2], 10, 64); err != nil {
				return nil, err
			}
			if !t.sequence && rows && said != counts[t.name] {
				return nil, fmt.Errorf("the server sent %d rows of %q, which has %d", said, t.name, counts[t.name])
			}
			sums[t.name], said = fields[3], 0
			at++
			continue
		}
		if start {
			if at >= len(tables) {
				return nil, fmt.Errorf("unexpected answer from the server: %.100q", line)
			}
			said++
			if long > maxInsert {
				_, _ = out.WriteString(";\n")
				long = 0
			}
			if long == 0 {
				fmt.Fprintf(out, "INSERT INTO %s (%s) VALUES\n", identifier(tables[at].name), strings.Join(tables[at].columns, ", "))
			} else {
				_, _ = out.WriteString(",")
			}
		}
		if _, err := out.Write(line); err != nil {
			return nil, err
		}
		long += len(line)
		start = whole
	}
	if at != len(tables) {
		return nil, fmt.Errorf("the server sent the rows of %d tables, not %d", at, len(tables))
	}
	facts := counts.Facts()
	facts["data"] = dbserver.Digest(sums)
	for name := range counts {
		if _, told := facts["rows."+name]; told {
			facts["data."+name] = sums[name]
		}
	}
	return facts, out.Flush()
}

// schema returns a digest of a database's tables, columns, indexes, constraints, triggers and routines. It omits the
// texts of queries and programs, which the server may reformat.
func (s server) schema(ctx context.Context, name string) (string, error) {
	sum := func(kind, columns, from, where string) string {
		return fmt.Sprintf("SELECT JSON_ARRAY('%s', COUNT(*), CAST(IFNULL(SUM(CAST(CONV(LEFT(MD5(CONCAT_WS('|', %s)), 15), 16, 10) AS UNSIGNED)), 0) AS CHAR)) FROM information_schema.%s WHERE %s = %s;\n", kind, columns, from, where, literal(name))
	}
	notViews := "BINARY TABLE_NAME NOT IN (SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_TYPE = 'VIEW' AND TABLE_SCHEMA = " + literal(name) + ")"
	rows, err := s.read(ctx, sum("columns", "TABLE_NAME, COLUMN_NAME, ORDINAL_POSITION, COLUMN_TYPE, IS_NULLABLE, COLLATION_NAME, COLUMN_KEY, EXTRA, COLUMN_COMMENT", "COLUMNS", notViews+" AND TABLE_SCHEMA")+
		sum("tables", "TABLE_NAME, TABLE_TYPE, IF(TABLE_TYPE = 'VIEW', '', CONCAT_WS('|', ENGINE, TABLE_COLLATION, CREATE_OPTIONS LIKE '%partitioned%', TABLE_COMMENT))", "TABLES", "TABLE_SCHEMA")+
		sum("indexes", "TABLE_NAME, INDEX_NAME, NON_UNIQUE, SEQ_IN_INDEX, COLUMN_NAME, SUB_PART, INDEX_TYPE", "STATISTICS", "TABLE_SCHEMA")+
		sum("constraints", "TABLE_NAME, CONSTRAINT_NAME, CONSTRAINT_TYPE", "TABLE_CONSTRAINTS", "TABLE_SCHEMA")+
		sum("triggers", "TRIGGER_NAME, EVENT_OBJECT_TABLE, EVENT_MANIPULATION, ACTION_TIMING, DEFINER, SQL_MODE", "TRIGGERS", "EVENT_OBJECT_SCHEMA")+
		sum("routines", "ROUTINE_TYPE, ROUTINE_NAME, DEFINER, SQL_MODE", "ROUTINES", "ROUTINE_SCHEMA"))
	if err != nil {
		return "", err
	}
	var all []string // one sum per kind, so that an error shows which kind differs
	for _, r := range rows {
		all = append(all, fmt.Sprintf("%s %s (%s)", r.Text(1), r.Text(0), r.Text(2)))
	}
	return strings.Join(all, ", "), nil
}

// look returns the facts of a database that no client writes to, except its grants.
func (s server) look(ctx context.Context, name string) (map[string]string, error) {
	s, drop, err := s.reader(ctx, name)
	if err != nil {
		return nil, err
	}
	defer drop()
	tables, err := s.tables(ctx, name)
	if err != nil {
		return nil, err
	}
	facts, err := s.say(ctx, name, tables, nil)
	if err != nil {
		return nil, err
	}
	return facts, s.describe(ctx, name, facts)
}

// describe adds the schema's digest, the server's version, the character set and the collation to facts.
func (s server) describe(ctx context.Context, name string, facts map[string]string) error {
	schema, err := s.schema(ctx, name)
	if err != nil {
		return err
	}
	facts[dbserver.FactSchema] = schema
	rows, err := s.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(SUBSTRING_INDEX(VERSION(), '.', 2), DEFAULT_CHARACTER_SET_NAME, DEFAULT_COLLATION_NAME) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = %s;", literal(name)))
	if err != nil || len(rows) != 1 {
		return errors.Join(err, fmt.Errorf("database %q: %d of that name", name, len(rows)))
	}
	facts[dbserver.FactVersion], facts["charset"], facts["collation"] = rows[0].Text(0), rows[0].Text(1), rows[0].Text(2)
	return nil
}
