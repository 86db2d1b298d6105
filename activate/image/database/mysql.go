package database

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

type mySQL struct{}

func (mySQL) serverProgramNames() []string { return []string{"mariadbd", "mysqld"} }
func (mySQL) defaultPort() int             { return 3306 }

func (mySQL) dataDir(s Server) string {
	return cmp.Or(s.commandLineOption("--datadir"), "/var/lib/mysql")
}

func (mySQL) corruptionMessages() []string {
	return []string{"page corruption", "data structure corruption", "checksum mismatch", "is corrupted", damagedTableMessage}
}

const damagedTableMessage = "a table is damaged"

var upgradeHistoryPattern = startup.LazyRegexp(`"version": ?"([\d.]+)"`)

func (mySQL) reasonCannotOpenData(s Server, files Files) string {
	file := func(name string) string { return files(path.Join(s.DataDir, name)) }
	maria, oracle := parseMajorMinor(s.env["MARIADB_VERSION"]), parseMajorMinor(s.env["MYSQL_VERSION"])
	data := cmp.Or(lastVersionInHistory(file("mysql_upgrade_history")), parseMajorMinor(cmp.Or(file("mariadb_upgrade_info"), file("mysql_upgrade_info"))))
	ofMySQL8, ofMaria := file("mysql.ibd") != "", file("mysql/global_priv.frm") != ""
	switch {
	case maria.isKnown() && ofMySQL8 && !ofMaria:
		return "the image has MariaDB, but the data is from MySQL 8 or later"
	case maria.isOlderThan(data):
		return fmt.Sprintf("the image has MariaDB %v, but the data is from version %v", maria, data)
	case maria.isKnown():
	case oracle.isKnown() && ofMaria:
		return "the image has MySQL, but the data is from MariaDB"
	case oracle.isOlderThan(data), ofMySQL8 && oracle.isOlderThan(majorMinorVersion{major: 8}):
		return fmt.Sprintf("the image has MySQL %v, but the data is from a later version", oracle)
	default:
		if steps := skippedMySQLSeries(newestPossibleMySQL(file), oracle); len(steps) > 0 {
			return fmt.Sprintf("the image has MySQL %v, but an upgrade cannot skip a long-term series: first deploy MySQL %s", oracle, strings.Join(steps, ", then "))
		}
	}
	return ""
}

// mySQLLongTermSeries are the series at which every upgrade of MySQL must stop.
var mySQLLongTermSeries = []majorMinorVersion{{8, 0}, {8, 4}, {9, 7}}

// skippedMySQLSeries returns the long-term series that lie between two versions, as image tags. It returns none if a version is unknown.
func skippedMySQLSeries(from, to majorMinorVersion) (tags []string) {
	for _, series := range mySQLLongTermSeries {
		if from.isOlderThan(series) && series.isOlderThan(to) {
			tags = append(tags, fmt.Sprintf("%d.%d", series.major, series.minor))
		}
	}
	return tags
}

// newestPossibleMySQL returns the latest series that can have written a data directory. The history exists since 8.4, and mysql.ibd since 8.0.
func newestPossibleMySQL(file Files) majorMinorVersion {
	switch history := file("mysql_upgrade_history"); {
	case json.Valid([]byte(history)):
		return lastVersionInHistory(history)
	case history != "": // it is longer than Files reads, so its last entry is unknown
	case file("mysql.ibd") != "":
		return majorMinorVersion{8, 3}
	case file("mysql/plugin.frm") != "":
		return majorMinorVersion{5, 7}
	}
	return majorMinorVersion{}
}

func lastVersionInHistory(history string) (last majorMinorVersion) {
	for _, found := range upgradeHistoryPattern().FindAllStringSubmatch(history, -1) {
		last = parseMajorMinor(found[1])
	}
	return last
}

func (mySQL) clientCommand(s Session, user, password string) Command {
	c := Command{Env: []string{"MYSQL_PWD=" + password},
		Argv: []string{"--user=" + user, "--host=localhost", "--batch", "--skip-column-names", "--default-character-set=utf8mb4"}}
	if socket := s.commandLineOption("--socket"); socket != "" {
		return c.withArgs("--socket=" + socket)
	}
	return c
}

func (m mySQL) rootClientCommand(ctx context.Context, s Session) Command {
	return m.clientCommand(s, "root", s.lookupEnvOrFile(ctx, "MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD"))
}

func (mySQL) query(ctx context.Context, s Session, login Command, sql string) (Result, error) {
	return s.runFirstAvailableProgram(ctx, login.withArgs("--execute="+sql), "mariadb", "mysql")
}

func (m mySQL) ping(ctx context.Context, s Session) Answer {
	const noConnection = "error 2002"
	switch res, err := m.query(ctx, s, m.rootClientCommand(ctx, s), "SELECT 1"); {
	case errors.Is(err, ErrNoAccess):
		return Unknown
	case containsAnyFold(res.Stderr, noConnection):
		return Silent
	}
	return Serving
}

func (m mySQL) userClientCommand(ctx context.Context, s Session) (_ Command, user string) {
	user = s.lookupEnvOrFile(ctx, "MARIADB_USER", "MYSQL_USER")
	return m.clientCommand(s, user, s.lookupEnvOrFile(ctx, "MARIADB_PASSWORD", "MYSQL_PASSWORD")), user
}

// flushToDisk waits for a server that is set to write its commits to the redo log only once a second. No statement makes MariaDB do that sooner.
func (m mySQL) flushToDisk(ctx context.Context, s Session) error {
	const sql, twoWrites = "SELECT @@innodb_flush_log_at_trx_commit", 2 * time.Second
	res, err := m.query(ctx, s, m.rootClientCommand(ctx, s), sql)
	if err != nil {
		login, _ := m.userClientCommand(ctx, s)
		res, _ = m.query(ctx, s, login, sql) // without an answer, the default is assumed
	}
	if strings.TrimSpace(res.Stdout) == "0" {
		wait.For(ctx, twoWrites)
	}
	return nil
}

// listLocalTablesQuery lists MySQL's tables, except those whose storage engine keeps the rows elsewhere. An unopenable table has no engine.
const listLocalTablesQuery = `SELECT HEX(table_schema), HEX(table_name) FROM information_schema.tables
WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND table_schema <> 'performance_schema'
AND (engine IS NULL OR engine IN ('InnoDB', 'MyISAM', 'Aria', 'ROCKSDB'))`

// verifyByReadingAllData reads all tables as root. If the entry point has generated a random root password, it reads what the application's user can.
func (m mySQL) verifyByReadingAllData(ctx context.Context, s Session) error {
	root := m.rootClientCommand(ctx, s)
	tables, asRoot := m.query(ctx, s, root, listLocalTablesQuery)
	if asRoot == nil {
		return m.checkTables(ctx, s, root, tables.Stdout)
	}
	login, user := m.userClientCommand(ctx, s)
	tables, err := m.query(ctx, s, login, listLocalTablesQuery)
	if user == "" || err != nil {
		return s.loginError(asRoot)
	}
	if err := m.checkTables(ctx, s, login, tables.Stdout); err != nil {
		return err
	}
	return fmt.Errorf("%w as the database's root user, so only the tables that user %s can read were checked", ErrNoAccess, user)
}

// checkTables verifies the indexes and rows of the listed MySQL tables. mysqldump is not used, because it would fail at a broken view.
func (m mySQL) checkTables(ctx context.Context, s Session, login Command, listed string) error {
	const atOnce = 100 // tables per query, because their names must fit into one argument
	for some := range slices.Chunk(quotedTableNames(listed), atOnce) {
		res, err := m.query(ctx, s, login, fmt.Sprintf("CHECK TABLE %[1]s; CHECKSUM TABLE %[1]s EXTENDED", strings.Join(some, ", ")))
		if finding := firstTableCheckError(res.Stdout); finding != "" {
			return fmt.Errorf("%s: %s", damagedTableMessage, finding)
		}
		if err != nil && containsAnyFold(res.Stderr, "denied") {
			return s.loginError(err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func quotedTableNames(listed string) (tables []string) {
	quote := func(encoded string) string {
		name, _ := hex.DecodeString(encoded) // a decoding error is ignored, because the server then reports the wrong table name
		return "`" + strings.ReplaceAll(string(name), "`", "``") + "`"
	}
	for line := range strings.Lines(listed) {
		if f := strings.Fields(line); len(f) == 2 && strings.HasSuffix(line, "\n") {
			tables = append(tables, quote(f[0])+"."+quote(f[1]))
		}
	}
	return tables
}

// firstTableCheckError describes the first row of output in which CHECK TABLE reports an error or CHECKSUM TABLE has no sum, or returns "".
func firstTableCheckError(rows string) string {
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
