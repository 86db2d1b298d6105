package database

import (
	"cmp"
	"context"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/startup"
)

const (
	// detachSQL removes from a database the connections to other servers, with their passwords. A subscription would take the source's changes.
	detachSQL = `SELECT format('ALTER SUBSCRIPTION %I DISABLE', subname), format('ALTER SUBSCRIPTION %I SET (slot_name = NONE)', subname), format('DROP SUBSCRIPTION %I', subname)
  FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid WHERE d.datname = current_database() \gexec
SELECT format('DROP USER MAPPING FOR %s SERVER %I', CASE WHEN umuser = 0 THEN 'PUBLIC' ELSE quote_ident(usename) END, srvname) FROM pg_user_mappings \gexec
`
	// dropSlotsSQL drops the slots, for which a server without clients would keep WAL for ever.
	dropSlotsSQL    = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database IS NULL OR database = current_database();\n"
	endArchivingSQL = "ALTER SYSTEM RESET archive_command;\nALTER SYSTEM RESET primary_conninfo;\n"
	// quickSQL is safe because the files are read only after a clean shutdown. Little WAL keeps them small.
	quickSQL = `ALTER SYSTEM SET fsync = off; ALTER SYSTEM SET full_page_writes = off; ALTER SYSTEM SET min_wal_size = '32MB'; ALTER SYSTEM SET wal_recycle = off;
ALTER SYSTEM SET wal_init_zero = off; SELECT pg_reload_conf();
`
	safeSQL = `CHECKPOINT; ALTER SYSTEM RESET fsync; ALTER SYSTEM RESET full_page_writes; ALTER SYSTEM RESET min_wal_size; ALTER SYSTEM RESET wal_recycle;
ALTER SYSTEM RESET wal_init_zero;
`
	// pauseExtensionsSQL keeps the jobs of pg_cron and TimescaleDB from half-loaded tables. TimescaleDB also cannot load its catalogue without it.
	pauseExtensionsSQL  = "ALTER ROLE ALL SET timescaledb.restoring = on;\nALTER SYSTEM SET cron.launch_active_jobs = off;\n"
	resumeExtensionsSQL = "ALTER ROLE ALL RESET timescaledb.restoring;\nALTER SYSTEM RESET cron.launch_active_jobs;\n"
	// dropDatabaseSQL also drops a database to which a worker of the server connects again and again.
	dropDatabaseSQL = `SELECT format('ALTER DATABASE %I ALLOW_CONNECTIONS false IS_TEMPLATE false', datname),
  format('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid = %s', oid),
  format('DROP DATABASE %I %s', datname, CASE WHEN current_setting('server_version_num')::int >= 130000 THEN '(FORCE)' END)
  FROM pg_database WHERE datname = :'name' \gexec
`
	// customSettingsSQL selects the settings of databases and roles that are not PostgreSQL's own. Applications keep secrets there, as PostgREST does.
	customSettingsSQL = ` FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) entry,
  split_part(entry, '=', 1) name, substr(entry, length(name) + 2) setting WHERE name LIKE '%.%'`
	alterSettingSQL = `format('ALTER ROLE %s %s', COALESCE(quote_ident(rolname), 'ALL'), 'IN DATABASE ' || quote_ident(datname))`
	// mayBeSecretSQL holds for all values but switches and short numbers.
	mayBeSecretSQL = ` AND setting !~* '^(on|off|true|false|[-0-9.]{0,5})$'`
	// describeCustomSettingsSQL prints the statements that give another server the custom settings of this one.
	describeCustomSettingsSQL = `SELECT ` + alterSettingSQL + ` || format(' SET %I TO %L;', name, setting)` + customSettingsSQL
	// dropSecretSettingsSQL rewrites the table, whose file would still have the values.
	dropSecretSettingsSQL = `SELECT ` + alterSettingSQL + ` || format(' RESET %I', name)` + customSettingsSQL + mayBeSecretSQL + " \\gexec\nVACUUM FULL pg_db_role_setting;\n"
	// dropSecretSystemSettingsSQL does the same for ALTER SYSTEM, whose settings are among the files of the data directory.
	dropSecretSystemSettingsSQL = `SELECT format('ALTER SYSTEM RESET %I', name) FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf' AND name LIKE '%.%'` +
		mayBeSecretSQL + " \\gexec\n"
	// describeCommonSettingsSQL prints statements with the effect of all ALTER ROLE ALL SET, which pg_dumpall leaves out.
	describeCommonSettingsSQL = `SELECT format('ALTER ROLE ALL RESET ALL; INSERT INTO pg_db_role_setting VALUES (0, 0, %L);', setconfig) FROM pg_db_role_setting WHERE setdatabase = 0 AND setrole = 0`
	listPlacesSQL             = `SELECT current_setting('data_directory'); SELECT current_setting('log_directory'); SELECT current_setting('log_filename');
SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE pg_tablespace_location(oid) <> '';
`
)

// dropSecretSettings removes the custom settings that may be secrets, and tells their names.
func (s Session) dropSecretSettings(ctx context.Context, login Command) error {
	res, err := s.runScript(ctx, "SELECT DISTINCT name"+customSettingsSQL+mayBeSecretSQL+" ORDER BY 1;\n"+dropSecretSettingsSQL, strictPSQL(login, "template1"), "psql")
	if names := strings.Fields(res.Stdout); err == nil && len(names) > 0 && s.OnDroppedSettings != nil {
		s.OnDroppedSettings(names)
	}
	return err
}

// logTimePattern finds the escapes for the time in the name of a log.
var logTimePattern = startup.LazyRegexp(`%.`)

func (postgreSQL) listPlaces(ctx context.Context, s Session, login Command) ([]Place, error) {
	res, err := s.runScript(ctx, listPlacesSQL, strictPSQL(login, "template1"), "psql")
	lines := strings.Split(strings.TrimSuffix(res.Stdout, "\n"), "\n")
	if err != nil || len(lines) < 3 {
		return nil, err
	}
	dataDir, log, tablespaces := lines[0], path.Join(lines[1], logTimePattern().ReplaceAllString(lines[2], "*")), lines[3:]
	places := []Place{{Kind: DataDirectory, Dir: dataDir}, {Kind: NeededFiles, Dir: "pg_wal"}, filesBeginning(Logs, log)}
	for _, format := range []string{".csv", ".json"} {
		places = append(places, filesBeginning(Logs, strings.TrimSuffix(log, ".log")+format))
	}
	for _, dir := range tablespaces {
		places = append(places, Place{Kind: NeededFiles, Dir: dir})
	}
	return places, nil
}

// inDatabase passes the name in a variable, because an argument that has an equals sign would be read as a connection string.
func inDatabase(login Command, name string) Command {
	login.Env = append(slices.Clone(login.Env), "PGDATABASE="+name)
	return login
}

func strictPSQL(login Command, database string) Command {
	return inDatabase(login, database).withArgs("-XAtq", "--set=ON_ERROR_STOP=1")
}

func (s Session) queryInto(ctx context.Context, file string, login Command, sql string) error {
	return s.runInto(ctx, file, strictPSQL(login, "template1").withArgs("--command="+sql), "psql")
}

// configure ignores the errors of its statements, because a replicated server forbids ALTER SYSTEM.
func (s Session) configure(ctx context.Context, login Command, sql string) error {
	_, err := s.runScript(ctx, sql, inDatabase(login, "template1").withArgs("-Xq"), "psql")
	return err
}

func (p postgreSQL) logInToCopy(ctx context.Context, s Session) (Command, error) {
	login, err := p.findWorkingClientCommand(ctx, s)
	login.Env = append(login.Env, "PGOPTIONS=-c statement_timeout=0 -c default_transaction_read_only=off -c synchronous_commit=off")
	return login, err
}

func (postgreSQL) listDatabases(ctx context.Context, s Session, login Command) ([]string, error) {
	const sql = "SELECT datname FROM pg_database WHERE datallowconn AND datname <> 'template1' ORDER BY oid"
	res, err := s.runScript(ctx, sql, strictPSQL(login, "template1").withArgs("--record-separator-zero"), "psql")
	return strings.FieldsFunc(res.Stdout, func(r rune) bool { return r == 0 }), err
}

func (postgreSQL) mainDatabase(ctx context.Context, s Session) string {
	return cmp.Or(s.lookupEnvOrFile(ctx, "POSTGRES_DB"), s.lookupEnvOrFile(ctx, "POSTGRES_USER"))
}

func (postgreSQL) dump(ctx context.Context, s Session, login Command, databases []string, to Exchange) error {
	if err := cmp.Or(s.dropSecretSettings(ctx, login), s.queryInto(ctx, to.path(settingsFile), login, describeCommonSettingsSQL)); err != nil {
		return err
	}
	if err := s.runInto(ctx, to.path(rolesFile), login.withArgs("--roles-only", "--no-role-passwords", "--database=template1"), "pg_dumpall"); err != nil {
		return err
	}
	for i, name := range databases {
		if _, err := s.runScript(ctx, detachSQL, strictPSQL(login, name), "psql"); err != nil {
			return err
		}
		if err := s.runInto(ctx, dumpFile(to, i), inDatabase(login, name).withArgs("--create", "--no-tablespaces"), "pg_dump"); err != nil {
			return err
		}
	}
	return nil
}

func (postgreSQL) load(ctx context.Context, s Session, login Command, databases []string, from Exchange) error {
	roles, err := os.ReadFile(from.path(rolesFile))
	common, commonErr := os.ReadFile(from.path(settingsFile))
	if err := cmp.Or(err, commonErr); err != nil {
		return err
	}
	own, err := s.runScript(ctx, describeLoginsSQL, strictPSQL(login, "template1"), "psql")
	settings, settingsErr := s.runScript(ctx, describeCustomSettingsSQL, strictPSQL(login, "template1"), "psql")
	if err := cmp.Or(err, settingsErr); err != nil {
		return err
	}
	// The errors of roles that exist are ignored. The server's own logins come last, since the source may have weaker roles of their names.
	if err := s.configure(ctx, login, pauseExtensionsSQL+quickSQL+string(roles)+own.Stdout); err != nil {
		return err
	}
	for i, name := range databases {
		if _, err := s.runScript(ctx, dropDatabaseSQL, strictPSQL(login, "template1").withArgs("--set=name="+name), "psql"); err != nil {
			return err
		}
		if err := s.runFrom(ctx, dumpFile(from, i), strictPSQL(login, "template1"), "psql"); err != nil {
			return err
		}
	}
	return s.configure(ctx, login, resumeExtensionsSQL+string(common)+settings.Stdout+safeSQL)
}

// Detach makes a temporary PostgreSQL server fit for a copy, whose own server has called SaveLogins. It cuts the ties to other servers, and replaces
// the settings that may be secrets by those of the copy.
func (s Session) Detach(ctx context.Context, from Exchange) error {
	c, login, err := s.beginCopy(ctx)
	if err != nil {
		return err
	}
	settings, settingsErr := os.ReadFile(from.path(settingsFile))
	main, mainErr := os.ReadFile(from.path(mainFile))
	databases, err := c.listDatabases(ctx, s, login)
	if err := cmp.Or(settingsErr, mainErr, err, checkMainDatabase(string(main), databases)); err != nil {
		return err
	}
	for _, name := range databases {
		if _, err := s.runScript(ctx, detachSQL+dropSlotsSQL, strictPSQL(login, name), "psql"); err != nil {
			return err
		}
	}
	return cmp.Or(s.dropSecretSettings(ctx, login), s.configure(ctx, login, endArchivingSQL+dropSecretSystemSettingsSQL+string(settings)))
}
