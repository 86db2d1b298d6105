package database

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// logInToCopy takes only a login that sees everything. It tries root too, because the image may not have passed on the options of AdmitAdministrator.
func (m mySQL) logInToCopy(ctx context.Context, s Session) (Command, error) {
	login := m.clientCommand(s, administratorName, passingAnyPolicy(s.AdminPassword))
	if m.checkLogin(ctx, s, login, administratorName) == nil {
		return login, nil
	}
	login = m.rootClientCommand(ctx, s)
	if err := m.checkLogin(ctx, s, login, "root"); err != nil {
		return Command{}, s.loginError(fmt.Errorf("the server is not started by a command that takes --init-file, and the root password of its variables does not work: %w", err))
	}
	return login, nil
}

// checkLogin compares the names, because a server may let an unknown user in as its anonymous one.
func (m mySQL) checkLogin(ctx context.Context, s Session, login Command, user string) error {
	res, err := m.query(ctx, s, login, "SELECT CURRENT_USER()")
	if err == nil && !strings.HasPrefix(res.Stdout, user+"@") {
		return fmt.Errorf("the server takes %s for %.80q", user, strings.TrimSpace(res.Stdout))
	}
	return err
}

// mySQLPlaceVariables name a directory of NeededFiles, or the beginning of the names of other files.
var mySQLPlaceVariables = map[string]PlaceKind{
	"innodb_data_home_dir": NeededFiles, "innodb_log_group_home_dir": NeededFiles, "innodb_undo_directory": NeededFiles, "innodb_doublewrite_dir": NeededFiles,
	"aria_log_dir_path": NeededFiles, "rocksdb_datadir": NeededFiles, "rocksdb_wal_dir": NeededFiles,
	"log_bin_basename": BinaryLogs, "log_bin_index": BinaryLogs, "relay_log_basename": BinaryLogs, "relay_log_index": BinaryLogs,
	"log_error": Logs, "general_log_file": Logs, "slow_query_log_file": Logs, "server_audit_file_path": Logs, "audit_log_file": Logs,
}

// listTablespacesSQL has a statement for each family of versions. The others fail, or print nothing.
const listTablespacesSQL = `SELECT file_name FROM information_schema.files;
SELECT filename FROM information_schema.innodb_sys_tablespaces;
SELECT path FROM information_schema.innodb_sys_datafiles;
`

func (m mySQL) listPlaces(ctx context.Context, s Session, login Command) ([]Place, error) {
	variables, err := m.query(ctx, s, login.withArgs("--raw"), "SHOW GLOBAL VARIABLES")
	if err != nil {
		return nil, err
	}
	places := []Place{{Kind: DataDirectory}}
	for line := range strings.SplitSeq(variables.Stdout, "\n") {
		name, value, _ := strings.Cut(line, "\t")
		switch kind, isPlace := mySQLPlaceVariables[name]; {
		case name == "datadir":
			places[0].Dir = value
		case !isPlace || value == "":
		case kind == NeededFiles:
			places = append(places, Place{Kind: kind, Dir: value})
		default:
			places = append(places, filesBeginning(kind, value))
		}
	}
	files, _ := s.runScript(ctx, listTablespacesSQL, login.withArgs("--raw", "--force"), "mariadb", "mysql")
	for file := range strings.Lines(files.Stdout) {
		if p := (Place{Kind: NeededFiles, Dir: path.Dir(file)}); !slices.Contains(places, p) {
			places = append(places, p)
		}
	}
	return places, nil
}

func (m mySQL) listDatabases(ctx context.Context, s Session, login Command) (names []string, err error) {
	res, err := m.query(ctx, s, login, "SELECT HEX(schema_name) FROM information_schema.schemata WHERE schema_name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')")
	for encoded := range strings.FieldsSeq(res.Stdout) {
		name, _ := hex.DecodeString(encoded) // the dump reports a name that is wrong
		names = append(names, string(name))
	}
	return names, err
}

func (mySQL) mainDatabase(ctx context.Context, s Session) string {
	return s.lookupEnvOrFile(ctx, "MARIADB_DATABASE", "MYSQL_DATABASE")
}

// describeAccountsSQL prints the statements that give another server the accounts and privileges of this one. New accounts are locked and have no
// password, but views and triggers still run as them.
const describeAccountsSQL = `SELECT DISTINCT CONCAT('CREATE USER IF NOT EXISTS ', grantee, ' ACCOUNT LOCK;') FROM information_schema.user_privileges
  WHERE grantee NOT LIKE '_` + administratorName + `_@%';
SELECT CONCAT('GRANT ', what, ' TO ', grantee, IF(is_grantable = 'YES', ' WITH GRANT OPTION;', ';')) FROM (
  SELECT grantee, is_grantable, CONCAT(privilege_type, ' ON *.*') AS what FROM information_schema.user_privileges
  UNION SELECT grantee, is_grantable, CONCAT(privilege_type, ' ON ~', table_schema, '~.*') FROM information_schema.schema_privileges
  UNION SELECT grantee, is_grantable, CONCAT(privilege_type, ' ON ~', table_schema, '~.~', table_name, '~') FROM information_schema.table_privileges
  UNION SELECT grantee, is_grantable, CONCAT(privilege_type, ' (~', column_name, '~) ON ~', table_schema, '~.~', table_name, '~') FROM information_schema.column_privileges
) AS privileges WHERE grantee NOT LIKE '_` + administratorName + `_@%'`

func (mySQL) saveAccounts(ctx context.Context, s Session, login Command, to Exchange) error {
	return s.runInto(ctx, to.path(rolesFile), login.withArgs("--raw", "--execute="+withBackticks(describeAccountsSQL)), "mariadb", "mysql")
}

// widenFloatsSQL prints the statements that turn FLOAT columns into DOUBLE, since the server prints a FLOAT with only six digits. A copy keeps no history
// of a system-versioned table, so that may be altered too.
const widenFloatsSQL = `SELECT CONCAT('/*M! SET system_versioning_alter_history = KEEP */; ALTER TABLE ~', REPLACE(table_schema, '~', '~~'), '~.~', REPLACE(table_name, '~', '~~'), '~ ',
  GROUP_CONCAT('MODIFY ~', REPLACE(column_name, '~', '~~'), '~ DOUBLE'), ';') FROM information_schema.columns
WHERE data_type = 'float' AND numeric_scale IS NULL AND extra NOT REGEXP '(VIRTUAL|STORED) GENERATED' AND (table_schema, table_name) IN (
  SELECT table_schema, table_name FROM information_schema.tables WHERE engine IN ('InnoDB', 'MyISAM', 'Aria', 'ROCKSDB') AND table_schema NOT IN ('mysql', 'sys'))
GROUP BY table_schema, table_name`

func withBackticks(sql string) string { return strings.ReplaceAll(sql, "~", "`") }

// dump writes the definitions before it changes any, and then the rows, each table's followed by its triggers.
func (m mySQL) dump(ctx context.Context, s Session, login Command, databases []string, to Exchange) error {
	if len(databases) == 0 {
		return nil
	}
	if err := m.saveAccounts(ctx, s, login, to); err != nil {
		return err
	}
	dumpInto := func(file string, options ...string) error {
		c := login
		c.Argv = slices.DeleteFunc(slices.Clone(c.Argv), func(arg string) bool { return arg == "--batch" || arg == "--skip-column-names" })
		// Only MySQL's program knows the option about GTIDs, and "loose" makes MariaDB's ignore it.
		c = c.withArgs(options...).withArgs("--loose-set-gtid-purged=OFF", "--single-transaction", "--no-tablespaces", "--databases", "--")
		return s.runInto(ctx, file, c.withArgs(databases...), "mariadb-dump", "mysqldump")
	}
	if err := dumpInto(to.path(schemaFile), "--no-data", "--skip-triggers", "--routines", "--add-drop-database"); err != nil {
		return err
	}
	widen, err := m.query(ctx, s, login.withArgs("--raw"), "SET @@group_concat_max_len=1048576; "+withBackticks(widenFloatsSQL))
	if err != nil {
		return err
	}
	if _, err := s.runScript(ctx, "SET sql_mode = '';"+widen.Stdout, login, "mariadb", "mysql"); err != nil { // a strict mode would refuse old rows, such as zero dates
		return err
	}
	return dumpInto(dumpFile(to, 0), "--no-create-db", "--no-create-info", "--complete-insert", "--hex-blob", "--events")
}

func (m mySQL) load(ctx context.Context, s Session, login Command, databases []string, from Exchange) error {
	if len(databases) == 0 {
		return nil
	}
	_, _ = m.query(ctx, s, login, "SET GLOBAL max_allowed_packet=1073741824, GLOBAL innodb_flush_log_at_trx_commit=0") // the load works without
	accounts, err := os.ReadFile(from.path(rolesFile))
	if err != nil {
		return err
	}
	// The dump's views need their accounts, and the privileges on tables need the dump.
	giveAccounts := func() { _, _ = s.runScript(ctx, string(accounts), login.withArgs("--force"), "mariadb", "mysql") }
	giveAccounts()
	defer giveAccounts()
	if err := s.runFrom(ctx, from.path(schemaFile), login, "mariadb", "mysql"); err != nil {
		return err
	}
	return s.runFrom(ctx, dumpFile(from, 0), login.withArgs("--max-allowed-packet=1G"), "mariadb", "mysql")
}
