package database

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

type mySQL struct{}

func (mySQL) servers() []string { return []string{"mariadbd", "mysqld"} }
func (mySQL) usualPort() int    { return 3306 }

func (mySQL) dataDir(s Server) string { return cmp.Or(s.option("--datadir"), "/var/lib/mysql") }

func (mySQL) damageSigns() []string {
	return []string{"page corruption", "data structure corruption", "checksum mismatch", "is corrupted", damagedTable}
}

const damagedTable = "a table is damaged"

var upgradeHistoryPattern = regexp.MustCompile(`"version": ?"([\d.]+)"`)

func (mySQL) whyUnopenable(s Server, files Files) string {
	file := func(name string) string { return files(path.Join(s.DataDir, name)) }
	maria, oracle := parseSeries(s.env["MARIADB_VERSION"]), parseSeries(s.env["MYSQL_VERSION"])
	data := parseSeries(cmp.Or(file("mariadb_upgrade_info"), file("mysql_upgrade_info")))
	for _, found := range upgradeHistoryPattern.FindAllStringSubmatch(file("mysql_upgrade_history"), -1) {
		data = parseSeries(found[1])
	}
	ofMySQL8, ofMaria := file("mysql.ibd") != "", file("mysql/global_priv.frm") != ""
	switch {
	case maria.known() && ofMySQL8 && !ofMaria:
		return "the image has MariaDB, but the data is from MySQL 8 or later"
	case maria.before(data):
		return fmt.Sprintf("the image has MariaDB %v, but the data is from version %v", maria, data)
	case maria.known():
	case oracle.known() && ofMaria:
		return "the image has MySQL, but the data is from MariaDB"
	case oracle.before(data), ofMySQL8 && oracle.before(releaseSeries{major: 8}):
		return fmt.Sprintf("the image has MySQL %v, but the data is from a later version", oracle)
	}
	return ""
}

func (mySQL) login(s Session, user, password string) Command {
	c := Command{Env: []string{"MYSQL_PWD=" + password},
		Argv: []string{"--user=" + user, "--host=localhost", "--batch", "--skip-column-names", "--default-character-set=utf8mb4"}}
	if socket := s.option("--socket"); socket != "" {
		return c.with("--socket=" + socket)
	}
	return c
}

func (m mySQL) root(ctx context.Context, s Session) Command {
	return m.login(s, "root", s.variable(ctx, "MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD"))
}

func (mySQL) query(ctx context.Context, s Session, login Command, sql string) (Result, error) {
	return s.run(ctx, login.with("--execute="+sql), "mariadb", "mysql")
}

func (m mySQL) ping(ctx context.Context, s Session) Answer {
	const noConnection = "error 2002"
	switch res, err := m.query(ctx, s, m.root(ctx, s), "SELECT 1"); {
	case errors.Is(err, ErrNoAccess):
		return Unknown
	case containsAnyFold(res.Stderr, noConnection):
		return Silent
	}
	return Serving
}

func (mySQL) flush(context.Context, Session) error { return nil } // nothing to flush, because commits are in the redo log

// storedTablesQuery leaves out the engines that have their rows elsewhere. A table that cannot be opened has no engine.
const storedTablesQuery = `SELECT HEX(table_schema), HEX(table_name) FROM information_schema.tables
WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND table_schema <> 'performance_schema'
AND (engine IS NULL OR engine IN ('InnoDB', 'MyISAM', 'Aria', 'ROCKSDB'))`

// readAll reads all tables as root. If the entry point has generated a random root password, it reads what the application's user can.
func (m mySQL) readAll(ctx context.Context, s Session) error {
	root := m.root(ctx, s)
	tables, asRoot := m.query(ctx, s, root, storedTablesQuery)
	if asRoot == nil {
		return m.check(ctx, s, root, tables.Stdout)
	}
	user := s.variable(ctx, "MARIADB_USER", "MYSQL_USER")
	login := m.login(s, user, s.variable(ctx, "MARIADB_PASSWORD", "MYSQL_PASSWORD"))
	tables, err := m.query(ctx, s, login, storedTablesQuery)
	if user == "" || err != nil {
		return s.loginError(asRoot)
	}
	if err := m.check(ctx, s, login, tables.Stdout); err != nil {
		return err
	}
	return fmt.Errorf("%w as the database's root user, so only the tables that user %s can read were checked", ErrNoAccess, user)
}

// check walks the indexes of the tables that storedTablesQuery has listed, and reads their rows. A dump would fail at a broken view.
func (m mySQL) check(ctx context.Context, s Session, login Command, listed string) error {
	const atOnce = 100 // tables per query, because their names must fit into one argument
	for some := range slices.Chunk(quotedTables(listed), atOnce) {
		res, err := m.query(ctx, s, login, fmt.Sprintf("CHECK TABLE %[1]s; CHECKSUM TABLE %[1]s EXTENDED", strings.Join(some, ", ")))
		if finding := firstCheckError(res.Stdout); finding != "" {
			return fmt.Errorf("%s: %s", damagedTable, finding)
		}
		if err != nil && containsAnyFold(res.Stderr, "denied") {
			return s.loginError(err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func quotedTables(listed string) (tables []string) {
	quote := func(encoded string) string {
		name, _ := hex.DecodeString(encoded) // the server reports a wrong name
		return "`" + strings.ReplaceAll(string(name), "`", "``") + "`"
	}
	for line := range strings.Lines(listed) {
		if f := strings.Fields(line); len(f) == 2 && strings.HasSuffix(line, "\n") {
			tables = append(tables, quote(f[0])+"."+quote(f[1]))
		}
	}
	return tables
}

// firstCheckError returns a row of CHECK TABLE with an error, or one of CHECKSUM TABLE without a sum.
func firstCheckError(rows string) string {
	for row := range strings.SplitSeq(rows, "\n") {
		switch f := strings.Split(row, "\t"); {
		case len(f) == 4 && strings.EqualFold(f[2], "error") && !containsAnyFold(f[3], "upgrade required", "rebuild required"):
			return truncateOutput(f[0] + ": " + f[3])
		case len(f) == 2 && f[1] == "NULL":
			return truncateOutput(f[0] + " cannot be read")
		}
	}
	return ""
}
