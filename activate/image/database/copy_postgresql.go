package database

import (
	"cmp"
	"context"
	"crypto/rand"
	"os"
	"slices"
	"strings"
)

const (
	// detachSQL removes from a database the connections to other servers, with their passwords. A subscription would take the source's changes.
	detachSQL = `SELECT format('ALTER SUBSCRIPTION %I DISABLE', subname), format('ALTER SUBSCRIPTION %I SET (slot_name = NONE)', subname), format('DROP SUBSCRIPTION %I', subname)
  FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid WHERE d.datname = current_database() \gexec
SELECT format('DROP USER MAPPING FOR %s SERVER %I', CASE WHEN umuser = 0 THEN 'PUBLIC' ELSE quote_ident(usename) END, srvname) FROM pg_user_mappings \gexec
`
	// dropSlotsSQL drops the slots, for which a server without clients would keep WAL for ever.
	dropSlotsSQL    = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database IS NULL OR database = current_database();\n"
	endArchivingSQL = "ALTER SYSTEM RESET archive_command;\n"
	// quickSQL is safe because the files are read only after a clean shutdown. Little WAL keeps them small.
	quickSQL = `ALTER SYSTEM SET fsync = off; ALTER SYSTEM SET full_page_writes = off; ALTER SYSTEM SET min_wal_size = '32MB'; ALTER SYSTEM SET wal_recycle = off;
ALTER SYSTEM SET wal_init_zero = off; SELECT pg_reload_conf();
`
	safeSQL = `CHECKPOINT; ALTER SYSTEM RESET fsync; ALTER SYSTEM RESET full_page_writes; ALTER SYSTEM RESET min_wal_size; ALTER SYSTEM RESET wal_recycle;
ALTER SYSTEM RESET wal_init_zero;
`
	// describeLoginsSQL prints the statements that give another server the logins of this one.
	describeLoginsSQL = `SELECT format('SELECT %L WHERE to_regrole(%L) IS NULL \gexec', format('CREATE ROLE %I', rolname), quote_ident(rolname)) || E'\n' ||
  format('ALTER ROLE %I LOGIN %s PASSWORD %L;', rolname, CASE WHEN rolsuper THEN 'SUPERUSER' END, rolpassword) FROM pg_authid WHERE rolcanlogin;
`
	// describeSecretSettingsSQL prints the statements that set the secrets which an application keeps in its own settings, as PostgREST does with
	// app.jwt_secret. VALUE stands for an expression that gives their values.
	describeSecretSettingsSQL = `SELECT format('ALTER ROLE %s %s SET %I TO %L;', COALESCE(quote_ident(rolname), 'ALL'), 'IN DATABASE ' || quote_ident(datname), name, VALUE)
  FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting, split_part(setting, '=', 1) name
  WHERE name ~* '[.].*(pass(word|wd|phrase)?|pw|secret|token|salt|key)$'`
	// describeCommonSettingsSQL prints statements with the effect of all ALTER ROLE ALL SET, which pg_dumpall leaves out.
	describeCommonSettingsSQL = `SELECT format('ALTER ROLE ALL RESET ALL; INSERT INTO pg_db_role_setting VALUES (0, 0, %L);', setconfig) FROM pg_db_role_setting WHERE setdatabase = 0 AND setrole = 0`
	// forgetPasswordsSQL rewrites the table, whose file would still have the old hashes.
	forgetPasswordsSQL = "UPDATE pg_authid SET rolpassword = NULL;\nVACUUM FULL pg_authid;\n"
)

var ownSettingsSQL = strings.Replace(describeSecretSettingsSQL, "VALUE", "substr(setting, length(name) + 2)", 1)

// replaceSecretSettings gives the secret settings random values, and rewrites their table, whose file would still have the old ones.
func (s Session) replaceSecretSettings(ctx context.Context, login Command) error {
	sql := strings.Replace(describeSecretSettingsSQL, "VALUE", "'"+rand.Text()+rand.Text()+"'", 1) + " \\gexec\nVACUUM FULL pg_db_role_setting;\n"
	_, err := s.runScript(ctx, sql, strictPSQL(login, "template1"), "psql")
	return err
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
	if err := cmp.Or(s.replaceSecretSettings(ctx, login), s.queryInto(ctx, to.path(settingsFile), login, describeCommonSettingsSQL)); err != nil {
		return err
	}
	if err := s.runInto(ctx, to.path(rolesFile), login.withArgs("--roles-only", "--no-role-passwords", "--database=template1"), "pg_dumpall"); err != nil {
		return err
	}
	for i, name := range databases {
		if _, err := s.runScript(ctx, detachSQL, strictPSQL(login, name), "psql"); err != nil {
			return err
		}
		if err := s.runInto(ctx, dumpFile(to, i), inDatabase(login, name).withArgs("--create", "--clean", "--if-exists", "--no-tablespaces"), "pg_dump"); err != nil {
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
	settings, settingsErr := s.runScript(ctx, ownSettingsSQL, strictPSQL(login, "template1"), "psql")
	if err := cmp.Or(err, settingsErr); err != nil {
		return err
	}
	// The errors of roles that exist are ignored. The server's own logins come last, since the source may have weaker roles of their names.
	if err := s.configure(ctx, login, quickSQL+string(roles)+own.Stdout); err != nil {
		return err
	}
	for i := range databases {
		if err := s.runFrom(ctx, dumpFile(from, i), strictPSQL(login, "template1"), "psql"); err != nil {
			return err
		}
	}
	return s.configure(ctx, login, string(common)+settings.Stdout+safeSQL)
}

// SaveLogins writes the logins and the secret settings of a new PostgreSQL server into an Exchange.
func (s Session) SaveLogins(ctx context.Context, to Exchange) error {
	c, login, err := s.beginCopy(ctx)
	if err != nil {
		return err
	}
	return cmp.Or(s.queryInto(ctx, to.path(loginsFile), login, describeLoginsSQL), s.queryInto(ctx, to.path(settingsFile), login, ownSettingsSQL),
		os.WriteFile(to.path(mainFile), []byte(c.mainDatabase(ctx, s)), 0o600))
}

// ReplaceLogins gives a temporary PostgreSQL server the result of SaveLogins in place of all its passwords, and cuts its ties to other servers.
func (s Session) ReplaceLogins(ctx context.Context, from Exchange) error {
	c, login, err := s.beginCopy(ctx)
	if err != nil {
		return err
	}
	logins, loginsErr := os.ReadFile(from.path(loginsFile))
	settings, settingsErr := os.ReadFile(from.path(settingsFile))
	main, mainErr := os.ReadFile(from.path(mainFile))
	databases, err := c.listDatabases(ctx, s, login)
	if err := cmp.Or(loginsErr, settingsErr, mainErr, err, checkMainDatabase(string(main), databases)); err != nil {
		return err
	}
	for _, name := range databases {
		if _, err := s.runScript(ctx, detachSQL+dropSlotsSQL, strictPSQL(login, name), "psql"); err != nil {
			return err
		}
	}
	if err := cmp.Or(s.replaceSecretSettings(ctx, login), s.configure(ctx, login, endArchivingSQL+string(settings))); err != nil {
		return err
	}
	_, err = s.runScript(ctx, forgetPasswordsSQL+string(logins), strictPSQL(login, "template1"), "psql")
	return err
}
