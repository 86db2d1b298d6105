package database

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/startup"
)

const (
	// listAccountsSQL leaves out MariaDB's roles, which have no host, and the locked accounts with which the server owns its views.
	listAccountsSQL = `SELECT CONCAT(QUOTE(user), '@', QUOTE(host)) FROM mysql.user
WHERE host <> '' AND user NOT IN ('mariadb.sys', 'mysql.sys', 'mysql.session', 'mysql.infoschema', '` + administratorName + `')`
	unloggedSQL          = "SET sql_log_bin = 0;\n"
	dropAdministratorSQL = "DROP USER IF EXISTS " + administratorAccount + ";\n"
	// dropBinaryLogsSQL has the statement in both its spellings, of which a server may know only one.
	dropBinaryLogsSQL = "RESET MASTER;\nRESET BINARY LOGS AND GTIDS;\n"
	// healthCheckFile is where MariaDB's image keeps, in the data directory, the password with which it checks the server.
	healthCheckFile = ".my-healthcheck.cnf"
)

// defaultRolePattern finds the clause of MySQL's CREATE USER that cannot be combined with others in ALTER USER.
var defaultRolePattern = startup.LazyRegexp(" DEFAULT ROLE (`[^`]*`@`[^`]*`,?)+")

func (m mySQL) listAccounts(ctx context.Context, s Session, login Command) ([]string, error) {
	res, err := m.query(ctx, s, login.withArgs("--raw"), listAccountsSQL)
	return strings.FieldsFunc(res.Stdout, func(r rune) bool { return r == '\n' }), err
}

func (m mySQL) saveLogins(ctx context.Context, s Session, login Command, to Exchange) error {
	accounts, err := m.listAccounts(ctx, s, login)
	if err := cmp.Or(err, m.saveAccounts(ctx, s, login, to), m.saveHealthCheck(ctx, s, login, to)); err != nil {
		return err
	}
	var script strings.Builder
	for _, account := range accounts {
		res, err := m.query(ctx, s, login.withArgs("--raw"), "/*!80017 SET print_identified_with_as_hex = ON */; SHOW CREATE USER "+account)
		if containsAnyFold(res.Stderr, "error 1133", "error 1396") { // the server ignores it, as it does a host name with skip-name-resolve
			continue
		} else if err != nil {
			return err
		}
		fmt.Fprintf(&script, "CREATE USER IF NOT EXISTS %s;\nALTER USER %[1]s ACCOUNT UNLOCK;\n", account)
		if !strings.Contains(res.Stdout, " IDENTIFIED ") { // MariaDB says nothing about an empty password
			fmt.Fprintf(&script, "ALTER USER %s IDENTIFIED BY '';\n", account)
		}
		statements := strings.Replace(defaultRolePattern().ReplaceAllString(res.Stdout, ""), "CREATE USER", "ALTER USER", 1)
		script.WriteString(strings.ReplaceAll(statements, "\n", ";\n"))
	}
	return os.WriteFile(to.path(loginsFile), []byte(script.String()), 0o600)
}

func (m mySQL) saveHealthCheck(ctx context.Context, s Session, login Command, to Exchange) error {
	places, err := s.places(ctx, m, login)
	if err != nil {
		return err
	}
	return os.WriteFile(to.path(settingsFile), []byte(s.readContainerFile(ctx, places[0].Dir+"/"+healthCheckFile)), 0o600)
}

// setLogins locks the accounts that only this server has, in place of dropping them, because its views and triggers may run as them.
func (m mySQL) setLogins(ctx context.Context, s Session, login Command, dataDir string, from Exchange) error {
	privileges, privilegesErr := os.ReadFile(from.path(rolesFile))
	logins, loginsErr := os.ReadFile(from.path(loginsFile))
	healthCheck, healthCheckErr := os.ReadFile(from.path(settingsFile))
	accounts, err := m.listAccounts(ctx, s, login)
	if err := cmp.Or(privilegesErr, loginsErr, healthCheckErr, err); err != nil {
		return err
	}
	_, _ = s.runScript(ctx, unloggedSQL+dropBinaryLogsSQL+string(privileges), login.withArgs("--force"), "mariadb", "mysql") // a table may be missing
	var lock strings.Builder
	for _, account := range accounts {
		fmt.Fprintf(&lock, "ALTER USER IF EXISTS %s IDENTIFIED BY '%s' ACCOUNT LOCK;\n/*!80014 ALTER USER IF EXISTS %[1]s DISCARD OLD PASSWORD */;\n", account, passingAnyPolicy(rand.Text()))
	}
	if _, err := s.runScript(ctx, unloggedSQL+lock.String()+string(logins)+dropAdministratorSQL, login, "mariadb", "mysql"); err != nil {
		return err
	}
	return s.replaceHealthCheck(dataDir, healthCheck)
}

// replaceHealthCheck creates no file, because the image's entry point makes a missing one, with a new password.
func (s Session) replaceHealthCheck(dataDir string, content []byte) error {
	dir, err := s.openDir(dataDir)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	switch info, err := dir.Lstat(healthCheckFile); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case len(content) == 0 || !info.Mode().IsRegular():
		return dir.Remove(healthCheckFile)
	}
	return dir.WriteFile(healthCheckFile, append(content, '\n'), 0o600)
}
