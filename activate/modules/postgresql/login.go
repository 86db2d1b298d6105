package postgresql

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Each service that uses the output `url` has its own login role, with a password that the cluster made. Every session
// switches to the shared role NAME.user when it begins. So an object that one service creates, such as a table, belongs
// to all of them. That role may read and write this database, and nothing else on the server.

// SetLogins makes the roles of in.Logins, and removes those of services that do not use the database any more.
func (m *Module) SetLogins(ctx context.Context, in activate.Instance) error {
	defer m.busy.Lock(databaseOf(in))()
	c, err := m.claim(ctx, in)
	if err == nil && !c.has("") {
		err = errors.New("the database is not running")
	}
	if err == nil {
		err = c.logins(ctx, in)
	}
	if err == nil {
		err = awaitReplicas(ctx, in)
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
	had, err := c.loginsThere(ctx)
	shared := in.MadePassword()
	if err != nil || len(in.Logins) == 0 && shared == nil && len(had) == 0 {
		return err
	}
	name, users := c.state(), types.UsersRole(c.name)
	statements := pinned + "SET client_min_messages = warning;\n" + made(users)
	if shared == nil {
		statements += fmt.Sprintf("ALTER ROLE %s NOLOGIN PASSWORD NULL;\n", identifier(users))
	} else if verifier := pglocal.Verifier(shared, had[users]); verifier != had[users] {
		statements += powerless(users, verifier)
	}
	author := ""
	if in.ConfinedSQL && in.Package != "" {
		author = c.ownerRole()
	}
	statements += grants(name, users, author)
	for service, password := range in.Logins {
		role := types.Login(c.name, service)
		if verifier := pglocal.Verifier(password, had[role]); verifier != had[role] {
			statements += powerless(role, verifier) + fmt.Sprintf("GRANT %[2]s TO %[1]s;\nALTER ROLE %[1]s SET role = %[3]s;\n", identifier(role), identifier(users), literal(users))
		}
		delete(had, role)
	}
	delete(had, users)
	for role := range had {
		statements += fmt.Sprintf("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = %[3]s;\nREASSIGN OWNED BY %[1]s TO %[2]s;\nDROP OWNED BY %[1]s;\n",
			identifier(role), identifier(users), literal(role))
	}
	err = c.admit(ctx, name, func() error {
		s := c.psql(name)
		s.Stdin = strings.NewReader(statements)
		return runner.Run(ctx, s)
	})
	for role := range had {
		err = errors.Join(err, c.dropRole(ctx, role))
	}
	return err
}

// loginsThere returns the current and former login roles of services, with their password verifiers.
func (c component) loginsThere(ctx context.Context) (map[string]string, error) {
	rows, err := c.ask(ctx, fmt.Sprintf("SELECT json_build_array(rolname, coalesce(rolpassword, '')) FROM pg_authid WHERE starts_with(rolname, %s) OR rolname = %s;",
		literal(c.name+types.LoginMark), literal(types.UsersRole(c.name))))
	all := map[string]string{}
	for _, r := range rows {
		all[r.Text(0)] = r.Text(1)
	}
	return all, err
}

// dropRole drops a role. If a replaced database still has objects of the role, it only disables the login.
func (c component) dropRole(ctx context.Context, role string) error {
	if _, err := c.ask(ctx, fmt.Sprintf("DROP ROLE IF EXISTS %s;", identifier(role))); err == nil {
		return nil
	}
	_, err := c.ask(ctx, fmt.Sprintf("ALTER ROLE %s NOLOGIN PASSWORD NULL;", identifier(role)))
	return err
}

// grants lets a role use all that is in a database. The tables of a superuser, and of author, who runs the package's SQL,
// get no triggers or foreign keys from that role.
// The server would run these, and the casts that they need, as the table's owner. An extension decides itself who may call
// its routines: they differ between its versions, and some reach beyond the database.
func grants(database, role, author string) string {
	return fmt.Sprintf(`BEGIN;
GRANT ALL ON DATABASE %[1]s TO %[2]s;
WITH n AS (SELECT oid FROM pg_namespace WHERE nspname <> 'isonomia' AND %[4]s), members AS (SELECT classid, objid FROM pg_depend WHERE deptype = 'e')
SELECT format('GRANT ALL ON %%s %%s TO %%I', kind, string_agg(name, ', '), %[3]s) FROM (SELECT 'SCHEMA', oid::regnamespace::text FROM n
	UNION ALL SELECT 'ROUTINE', oid::regprocedure::text FROM pg_proc WHERE pronamespace IN (TABLE n) AND (tableoid, oid) NOT IN (TABLE members)
	UNION ALL SELECT CASE relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, oid::regclass::text FROM pg_class WHERE relnamespace IN (TABLE n) AND relkind IN ('r', 'p', 'v', 'm', 'f', 'S')
		AND NOT (relkind = 'v' AND (tableoid, oid) IN (TABLE members) AND has_table_privilege(%[3]s, oid, 'SELECT'))) o (kind, name) GROUP BY kind \gexec
SELECT format('REVOKE TRIGGER, REFERENCES ON %%s FROM %%I CASCADE', c.oid::regclass, %[3]s) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_roles r ON r.oid = relowner
	WHERE (rolsuper OR rolname = %[5]s) AND relkind IN ('r', 'p', 'v', 'f') AND nspname <> 'isonomia' AND %[4]s \gexec
COMMIT;
`, identifier(database), identifier(role), literal(role), users, literal(author))
}
