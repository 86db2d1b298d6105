package mysql

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Each service that uses the output `url` has an account of its own, which may do everything with the database and nothing else. Its password is a secret
// that the cluster made.

// SetLogins makes the accounts of in.Logins, and removes those of services that do not use the database any more.
func (m *Module) SetLogins(ctx context.Context, in activate.Instance) error {
	defer m.busy.Lock(databaseOf(in))()
	live, err := m.IsActive(in)
	if err == nil && !live { // a login would make the stopped database reachable
		err = errors.New("the database is not running")
	}
	var c *component
	if err == nil {
		c, err = m.claim(ctx, in)
	}
	if err == nil {
		err = c.logins(ctx, in)
	}
	if err != nil {
		return fmt.Errorf("logins to database %q: %w", databaseOf(in), err)
	}
	return nil
}

func (c component) logins(ctx context.Context, in activate.Instance) error {
	if in.Logins == nil {
		return nil
	}
	if err := c.checkLogins(in); err != nil {
		return err
	}
	wanted := map[string][]byte{}
	for service, password := range in.Logins {
		wanted[types.Login(c.name, service)] = password
	}
	if shared := in.MadePassword(); shared != nil && c.is.allowsUserName(types.UsersRole(c.name)) {
		wanted[types.UsersRole(c.name)] = shared
	}
	had, err := c.loginsThere(ctx, c.name)
	if err != nil || len(wanted) == 0 && len(had) == 0 {
		return err
	}
	var b strings.Builder
	var revoked []string
	for user, password := range wanted {
		fmt.Fprintf(&b, "CREATE USER IF NOT EXISTS %[1]s;\nALTER USER %[1]s %[2]s ACCOUNT UNLOCK;\nGRANT %[3]s TO %[1]s;\n",
			account(user, "%"), c.is.identifiedByClause(password), c.is.allPrivilegesOn(c.name))
	}
	for user, defines := range had {
		if wanted[user] != nil {
			continue
		}
		end := "DROP USER IF EXISTS %[1]s;\n"
		if defines { // its definitions run with this account's rights
			end = "ALTER USER %[1]s ACCOUNT LOCK;\n"
		}
		fmt.Fprintf(&b, end, account(user, "%"))
		revoked = append(revoked, literal(user))
	}
	if _, err = c.ask(ctx, b.String()); err != nil || len(revoked) == 0 {
		return err
	}
	return c.end(ctx, "SELECT JSON_ARRAY(ID) FROM information_schema.PROCESSLIST WHERE CAST(USER AS BINARY) IN ("+strings.Join(revoked, ", ")+");", in.Spec.StopGrace())
}

// checkLogins returns an error if the server cannot have an account that a service's URL names.
func (c component) checkLogins(in activate.Instance) error {
	for service := range in.Logins {
		if user := types.Login(c.name, service); !c.is.allowsUserName(user) {
			return fmt.Errorf("the login %q of service %s has more than the %d characters that MySQL allows: shorten the service's name, or shorten the database's name with the setting %s",
				user, service, maxMySQLUserNameLength, types.MySQLDatabase)
		}
	}
	return nil
}

// loginsThere returns the current and former login accounts of services, and whether each is a definer in the database.
func (s server) loginsThere(ctx context.Context, name string) (map[string]bool, error) {
	rows, err := s.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(User, CONCAT(User, '@', Host) IN (%s)) FROM mysql.user WHERE Host = '%%' AND (%s OR User = %s);",
		definers(name), isLogin(name), literal(types.UsersRole(name))))
	all := map[string]bool{}
	for _, r := range rows {
		all[r.Text(0)] = r.Text(1) != "0" && r.Text(1) != "false"
	}
	return all, err
}

// isLogin returns an SQL condition that matches the accounts with which services log in to a database.
func isLogin(name string) string {
	prefix := name + types.LoginMark
	return fmt.Sprintf("LEFT(User, CHAR_LENGTH(%[1]s)) = %[1]s", literal(prefix))
}

// definers returns a query for the definers of a database's views, triggers, routines and events.
func definers(name string) string {
	return fmt.Sprintf(`SELECT DEFINER FROM information_schema.VIEWS WHERE TABLE_SCHEMA = %[1]s UNION SELECT DEFINER FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %[1]s UNION
		SELECT DEFINER FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = %[1]s UNION SELECT DEFINER FROM information_schema.EVENTS WHERE EVENT_SCHEMA = %[1]s`, literal(name))
}
