package mysql

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// names are such as people have, and such as they should not. The mysqldump of 8.0, which these tests compare with, fails
// on a view with a backslash.
var names = []string{"plain", "Order", "select", "with space", "a`quote", "ümläut", "日本", byProduct(`back\slash`, "a/slash"), "it's", `"`, "100%", "a.b", "#sql"}

// kinds are types of columns with values of them.
var kinds = [][]string{
	{"INT", "0", "-2147483648"}, {"BIGINT UNSIGNED", "18446744073709551615"}, {"TINYINT(3) ZEROFILL", "7"}, {"DECIMAL(30,10)", "12345678901234567890.0123456789"}, {"FLOAT", "16777215", "0.1", "1e-38", "3.4e38"},
	{"FLOAT(9,2)", "123456.78"}, {"DOUBLE", "1/3e0", "1e308", "-0e0", "4.9e-324"}, {"BIT(9)", "b'100000001'"}, {"BOOLEAN", "TRUE"}, {"DATE", "'2024-02-29'", "'0000-00-00'", "'2024-00-00'"}, {"DATETIME(6)", "'9999-12-31 23:59:59.999999'"},
	{"TIMESTAMP(3) NULL", "'2024-03-31 02:30:00.123'", "0"}, {"TIME(2)", "'-838:59:59'"}, {"YEAR", "2155", "0"}, {"CHAR(5)", "'a '"}, {"VARCHAR(50)", "''", `'a\tb\nc\\d\r\0\Z'`, "'it''s'", "'ümläut 日本 😀'"},
	{"VARCHAR(50) CHARACTER SET latin1", "_latin1 x'e9'", "'é'"}, {"VARCHAR(50) CHARACTER SET utf16", "'ü😀'"}, {"VARCHAR(50) COLLATE utf8mb4_bin", "'A'"}, {"VARBINARY(50)", "x'00ff0a5c27'"}, {"TEXT", "REPEAT('x', 60000)", "''"},
	{"LONGBLOB", "REPEAT(x'00ff', 50000)", "x''"}, {"JSON", `'{"a": [1, 2.0, "é"]}'`}, {"ENUM('a','b''c','')", "'b''c'", "''"}, {"SET('x','y')", "'x,y'", "''"},
	byProduct([]string{"UUID", "UUID()"}, []string{"JSON", "JSON_OBJECT('a', 1.50, 'b', 90.95067939809587e0)", "'null'"}), byProduct([]string{"INET6", "'::1'"}, []string{"POINT SRID 4326", "ST_GeomFromText('POINT(1 2)', 4326)"}),
	{"GEOMETRY", "ST_GeomFromText('POINT(1 2)', 4326)", "ST_GeomFromText('LINESTRING(0 0,1.1 1.1)')"},
}

func statement(m *statetest.Maker) string {
	switch m.IntN(14) {
	case 0, 1, 2, 3, 4:
		return makeTable(m)
	case 5:
		return fmt.Sprintf("ALTER TABLE %s ADD %s", m.Table(), statetest.Pick(m, "INDEX (c0)", "UNIQUE (c0, c1)", "CHECK (c0 IS NOT NULL)", "FULLTEXT (c0)", "c9 INT INVISIBLE DEFAULT 3", "v INT AS (1 + 1) VIRTUAL", "p INT AS (2 * 3) STORED",
			"k INT AUTO_INCREMENT PRIMARY KEY", byProduct("SYSTEM VERSIONING", "INDEX ((LENGTH(c0)))")))
	case 6:
		return fmt.Sprintf("CREATE %s VIEW %s AS SELECT * FROM %s WHERE c0 IS NOT NULL", statetest.Pick(m, "ALGORITHM=MERGE", "ALGORITHM=TEMPTABLE", "SQL SECURITY INVOKER"), m.Name(), m.Table())
	case 7:
		return fmt.Sprintf("CREATE SEQUENCE %s START %d INCREMENT %d CACHE %d", m.Name(), statetest.Pick(m, 1, 500), statetest.Pick(m, 1, 10), statetest.Pick(m, 0, 1000))
	case 8:
		return fmt.Sprintf("CREATE TRIGGER %s %s ON %s FOR EACH ROW SET @x = 'a;b\\\\'", m.Name(), statetest.Pick(m, "BEFORE INSERT", "AFTER UPDATE", "AFTER DELETE"), m.Table())
	case 9:
		return fmt.Sprintf("CREATE FUNCTION %s(a INT) RETURNS INT %s RETURN a + 1", m.Name(), statetest.Pick(m, "DETERMINISTIC", "NO SQL COMMENT 'it''s'"))
	case 10:
		return fmt.Sprintf("CREATE EVENT %s ON SCHEDULE EVERY 1 YEAR %s DO DO 1", m.Name(), statetest.Pick(m, "DISABLE", "ENABLE COMMENT 'x'"))
	case 11:
		return fmt.Sprintf("UPDATE %s SET c0 = c0", m.Table())
	case 12:
		return fmt.Sprintf("DELETE FROM %s LIMIT 1", m.Table())
	}
	return fmt.Sprintf("CREATE TABLE %s LIKE %s", m.Name(), m.Table())
}

func makeTable(m *statetest.Maker) string {
	table, columns, kind := m.Name(), []string{}, [][]string{}
	for i := range 1 + m.IntN(8) {
		k := statetest.Pick(m, kinds...)
		columns, kind = append(columns, fmt.Sprintf("c%d %s%s", i, k[0], statetest.Pick(m, "", "", " COMMENT 'it''s'"))), append(kind, k)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "CREATE TABLE %s (%s) %s;\n", table, strings.Join(columns, ", "), statetest.Pick(m, "", "", "ENGINE=Aria", "ENGINE=MyISAM", "ROW_FORMAT=COMPRESSED", "COMMENT='x;y'", "PARTITION BY KEY (c0) PARTITIONS 2", "WITH SYSTEM VERSIONING", "DEFAULT CHARSET=latin1"))
	return b.String() + m.Rows(table, kind)
}

// atRandom restores databases made at random.
func atRandom(t *testing.T, d *daemon) {
	statetest.AtRandom(t, d.random(t))
}

func (d *daemon) random(t *testing.T) statetest.Random {
	return statetest.Random{Make: statement, Names: names, Quote: identifier, Said: func() string { return d.said(t) },
		Begin: func() (activate.Stateful, activate.Instance) {
			in, m := d.instance(t, "random"), New(t.TempDir())
			if err := m.Start(t.Context(), in); err != nil {
				t.Fatal(err)
			}
			return m, in
		},
		Run: func(statements []string) {
			_ = d.client(t, "SET sql_mode = '';\n"+strings.Join(statements, ";\n")+";\n", "mariadb", "--force", "--binary-mode", "random") // what does not fit fails
		}}
}

// said is the database as the server's own programs have it: its definitions and values, and a sum
// over the rows of each table, since a dump rounds numbers.
func (d *daemon) said(t *testing.T) string {
	dump := d.client(t, "", "mariadb-dump", "--loose-set-gtid-purged=OFF", "--skip-comments", "--hex-blob", "--routines", "--events", "--triggers", "--skip-extended-insert", "random")
	// The rows of a table without a primary key have no order.
	dump = regexp.MustCompile(`(?m)(^INSERT INTO .*\n)+`).ReplaceAllStringFunc(dump, func(rows string) string {
		return strings.Join(slices.Sorted(strings.Lines(rows)), "")
	})
	sums := d.client(t, `SET group_concat_max_len = 1000000;
		SELECT CONCAT('SELECT ', QUOTE(TABLE_NAME), ', COUNT(*), SUM(CRC32(CONCAT_WS(''|'', ',
			GROUP_CONCAT('IFNULL(HEX(CONCAT("', REPLACE(COLUMN_NAME, '"', '""'), '"', IF(DATA_TYPE IN ('float', 'double'), ' + 0e0', ''), ')), ''-'')' ORDER BY ORDINAL_POSITION), '))) FROM "', REPLACE(TABLE_NAME, '"', '""'), '";')
		FROM information_schema.COLUMNS JOIN information_schema.TABLES USING (TABLE_SCHEMA, TABLE_NAME)
		WHERE TABLE_SCHEMA = 'random' AND TABLE_TYPE NOT IN ('VIEW', 'SEQUENCE') GROUP BY TABLE_NAME ORDER BY TABLE_NAME`, "mariadb", "--batch", "--raw", "--skip-column-names")
	return dump + d.client(t, "SET sql_mode = 'ANSI_QUOTES';\n"+sums, "mariadb", "--batch", "--raw", "--skip-column-names", "random")
}

// client runs one of the server's programs as its administrator.
func (d *daemon) client(t *testing.T, input, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, tool(program), append([]string{"--no-defaults", "--socket=" + d.socket(), "--user=root", "--default-character-set=utf8mb4"}, args...)...)
	cmd.Env, cmd.Stdin = []string{"MYSQL_PWD=" + password}, strings.NewReader(input)
	out, err := cmd.Output()
	var failed *exec.ExitError
	if errors.As(err, &failed) && !slices.Contains(args, "--force") {
		t.Fatalf("%s: %v: %s", program, err, failed.Stderr)
	}
	return string(out)
}
