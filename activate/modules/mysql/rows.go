package mysql

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
)

const maxInsert = 1 << 20 // bytes of a statement, unless one row is longer

// add adds a column.
func (t *table) add(column, typ string) {
	c := identifier(column)
	value := printed(c, typ)
	t.columns, t.hashed = append(t.columns, c), append(t.hashed, value)
	if typ == "json" { // MariaDB's is text
		value = delimitedJSONColumnSQL(identifier(t.name) + "." + c)
	}
	t.values = append(t.values, value)
}

// printed returns an expression that prints a column as a literal. Client programs round FLOATs and convert character
// sets. So a FLOAT is printed as a DOUBLE, and other values that are not numbers as raw bytes.
func printed(c, typ string) string {
	switch typ {
	case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year":
		return "IFNULL(CAST(" + c + " AS CHAR), 'NULL')"
	case "float", "double":
		return "IFNULL(" + exactDoubleSQL(c) + ", 'NULL')"
	case "bit", "enum", "set":
		return "IFNULL(CAST(" + c + " + 0 AS CHAR), 'NULL')"
	case "geometry", "point", "linestring", "polygon", "multipoint", "multilinestring", "multipolygon", "geometrycollection", "geomcollection":
		// ADD COLUMN ... NOT NULL leaves empty values, which no literal can write. In an INSERT, the column's name does.
		return "IF(LENGTH(" + c + ") = 0, " + literal(c) + ", " + quotedBytes(c) + ")"
	}
	return quotedBytes(c)
}

func quotedBytes(column string) string {
	return `REPLACE(QUOTE(CAST(` + column + ` AS BINARY)), '\n', '\\n')`
}

// tooLarge stands for the hash of a row beyond max_allowed_packet, and makes its table's sum negative. For such a value the
// server only warns, and prints NULL.
const tooLarge = "-1000000000000000000000000000000000000"

// script returns statements that print the rows of the tables that need a lock, or of the others. Each row is a line that begins
// with "(". A line that begins with "[" has their number and the sum of their hashes.
func script(tables []table, locked, rows bool) string {
	var b strings.Builder
	b.WriteString("SET NAMES binary;\n")
	for i, t := range tables {
		if t.needsLock != locked {
			continue
		}
		from := t.fromClause()
		if t.sequence {
			fmt.Fprintf(&b, "SELECT '[', %d, 1, next_not_cached_value FROM %s;\n", i, from)
			continue
		}
		row := func(values []string) string { return cmp.Or(strings.Join(values, ", ',', "), "''") } // all columns may be generated
		if rows {
			order := ""
			if len(t.key) > 0 {
				order = " ORDER BY " + strings.Join(t.key, ", ")
			}
			fmt.Fprintf(&b, "SELECT '(', %s, ')' FROM %s%s;\n", row(t.values), from, order)
		}
		fmt.Fprintf(&b, "SELECT '[', %d, COUNT(*), IFNULL(SUM(IFNULL(%s, %s)), 0) FROM %s;\n",
			i, hashExpressionSQL("CONCAT("+row(t.hashed)+")"), tooLarge, from)
	}
	if !locked {
		b.WriteString("COMMIT;\nSELECT '[end';\n")
	}
	return b.String()
}

const forRows = "SET NAMES binary;\n" + relaxedSessionSQL + "SET SESSION unique_checks = 0 /*M! , check_constraint_checks = 0 */;\n"

// statements turns the output of script into INSERT statements, and its sums into facts. rows says that the output includes the rows.
// It sets untyped in the tables.
func statements(r io.Reader, w io.Writer, tables []table, rows bool) (map[string]string, error) {
	in, out := bufio.NewReaderSize(r, 1<<16), bufio.NewWriterSize(w, 1<<16)
	values := &jsonToSQLWriter{w: out}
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
				fmt.Fprintf(out, "ALTER SEQUENCE %s RESTART %s;\n", identifier(t.name), fields[3])
			} else if counts[t.name], err = strconv.ParseInt(fields[2], 10, 64); err != nil {
				return nil, err
			}
			if !t.sequence && rows && said != counts[t.name] {
				return nil, fmt.Errorf("the database server sent %d rows of table %q, but the table has %d", said, t.name, counts[t.name])
			}
			sums[t.name], said = fields[3], 0
			if values.untyped > 0 {
				tables[at].untyped, values.untyped = values.untyped, 0
			}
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
		if _, err := values.Write(line); err != nil {
			return nil, err
		}
		long += len(line)
		start = whole
	}
	if at != len(tables) {
		return nil, fmt.Errorf("the database server sent the rows of %d tables instead of %d", at, len(tables))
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
// texts of queries and programs, which the server may reformat. Only the tables and views among names count.
func (q *session) schema(names []string) string {
	name, listed := q.database, inListSQL("TABLE_NAME", names)+" AND TABLE_SCHEMA"
	sum := func(kind, columns, from, where string) string {
		return fmt.Sprintf("SELECT JSON_ARRAY('%s', COUNT(*), CAST(IFNULL(SUM(%s), 0) AS CHAR)) FROM information_schema.%s WHERE %s = %s;\n", kind, hashExpressionSQL("CONCAT_WS('|', "+columns+")"), from, where, literal(name))
	}
	notViews := "BINARY TABLE_NAME NOT IN (SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_TYPE = 'VIEW' AND " + listed + " = " + literal(name) + ")"
	rows := q.queryRows(sum("columns", "TABLE_NAME, COLUMN_NAME, ORDINAL_POSITION, COLUMN_TYPE, IS_NULLABLE, COLLATION_NAME, COLUMN_KEY, EXTRA, COLUMN_COMMENT", "COLUMNS", notViews+" AND "+listed) +
		sum("tables", "TABLE_NAME, TABLE_TYPE, IF(TABLE_TYPE = 'VIEW', '', CONCAT_WS('|', ENGINE, TABLE_COLLATION, CREATE_OPTIONS LIKE '%partitioned%', TABLE_COMMENT))", "TABLES", listed) +
		sum("indexes", "TABLE_NAME, INDEX_NAME, NON_UNIQUE, SEQ_IN_INDEX, COLUMN_NAME, SUB_PART, INDEX_TYPE", "STATISTICS", listed) +
		sum("constraints", "TABLE_NAME, CONSTRAINT_NAME, CONSTRAINT_TYPE", "TABLE_CONSTRAINTS", listed) +
		sum("triggers", "TRIGGER_NAME, EVENT_OBJECT_TABLE, EVENT_MANIPULATION, ACTION_TIMING, DEFINER, SQL_MODE", "TRIGGERS", inListSQL("EVENT_OBJECT_TABLE", names)+" AND EVENT_OBJECT_SCHEMA") +
		sum("routines", "ROUTINE_TYPE, ROUTINE_NAME, DEFINER, SQL_MODE", "ROUTINES", "ROUTINE_SCHEMA"))
	var all []string // one sum per kind, so that an error shows which kind differs
	for _, r := range rows {
		all = append(all, fmt.Sprintf("%s %s (%s)", r.Text(1), r.Text(0), r.Text(2)))
	}
	return strings.Join(all, ", ")
}
