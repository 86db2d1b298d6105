package postgresql

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/model/types"
)

//go:embed package.sql
var packageFunctions string

type packageSQLRunner struct {
	component
	key privilegedCallKey // the secret for calling the privileged functions; if it is empty, the files run as the administrator
}

func (c component) newPackageSQLRunner(in activate.Instance) packageSQLRunner {
	if !in.ConfinedSQL {
		return packageSQLRunner{component: c}
	}
	return packageSQLRunner{c, privilegedCallKey(rand.Text())}
}

// withAdminRightsSQL wraps the module's own statements so that they have the administrator's rights in the session that runs a package's file.
func (p packageSQLRunner) withAdminRightsSQL(statements string) string {
	if p.key == "" {
		return statements
	}
	return "SELECT " + p.key.callSQL("run", p.key.quoteLiteral(statements), "'{pg_catalog}'") + ";"
}

// runFile runs a package's SQL file on database. If the package's SQL is confined, the file runs in one session of the role NAME.owner.
func (p packageSQLRunner) runFile(ctx context.Context, database string, text io.Reader) (err error) {
	if p.key == "" {
		return p.run(ctx, database, text)
	}
	owner, secret := p.ownerRole(), rand.Text()
	defer func() {
		err = errors.Join(err, p.administer(context.WithoutCancel(ctx), database, p.revokeOwnerRightsSQL()))
	}()
	if err := p.administer(ctx, database, made(owner)+p.revokeOwnerRightsSQL()+p.grantOwnerRightsSQL(database, secret)); err != nil {
		return fmt.Errorf("prepare role %q: %w", owner, err)
	}
	own, err := p.as(ctx, database, owner, secret)
	if err != nil {
		return fmt.Errorf("%w; with %s = %q in the service's settings, the administrator runs the package's SQL", err, types.SQLRights, types.SQLServer)
	}
	denied, err := own.runProxied(ctx, database, text, p.key)
	if denied && err != nil {
		return dbserver.Confined(err, p.name)
	}
	return err
}

// restoreOwnerMemberships makes NAME.owner a member of the database's other owners again, because its views and routines may use their tables. A load
// omits the memberships in roles that other databases share.
func (p packageSQLRunner) restoreOwnerMemberships(ctx context.Context, database string) error {
	if p.key == "" {
		return nil
	}
	missing, err := p.ask(ctx, fmt.Sprintf(`WITH owners AS (SELECT * FROM pg_roles WHERE NOT rolsuper AND oid IN
		(SELECT refobjid FROM pg_shdepend JOIN pg_database d ON d.oid = dbid WHERE datname = %s AND deptype = 'o'))
	SELECT json_build_array(other.rolname) FROM owners own, owners other WHERE own.rolname = %s AND NOT pg_has_role(own.oid, other.oid, 'MEMBER');`, literal(database), literal(p.ownerRole())))
	if err != nil || len(missing) == 0 {
		return err
	}
	return p.runFile(ctx, database, strings.NewReader(""))
}

// tablespaceRightsSQL grants or revokes the use of the tablespaces that an operator has made.
const tablespaceRightsSQL = `SELECT format('%s CREATE ON TABLESPACE %%I %s %%I', spcname, %s) FROM pg_tablespace WHERE spcname !~ '^pg_' \gexec` + "\n"

// grantOwnerRightsSQL returns statements that let the owner log in and change all of the database. It bypasses row security, or its
// migrations and views would skip rows in silence.
func (p packageSQLRunner) grantOwnerRightsSQL(database, password string) string {
	owner, user := p.ownerRole(), types.UsersRole(p.name)
	functions := strings.NewReplacer("{name}", literal(p.name), "{owner}", literal(owner), "{user}", literal(user),
		"{digest}", fmt.Sprintf("'%x'", sha256.Sum256([]byte(p.key)))).Replace(packageFunctions)
	return powerless(owner, password) + made(user) + fmt.Sprintf(tablespaceRightsSQL, "GRANT", "TO", literal(owner)) + functions + fmt.Sprintf(`
SELECT format('GRANT EXECUTE ON FUNCTION %%s TO PUBLIC', oid::regprocedure) %[7]s AND proacl IS NOT NULL \gexec
ALTER ROLE %[1]s BYPASSRLS; GRANT %[2]s TO %[1]s; ALTER DATABASE %[3]s RESET %[4]s;
SELECT format(CASE WHEN rolsuper THEN 'ALTER DATABASE %%I OWNER TO %%I' ELSE 'GRANT ALL ON DATABASE %%I TO %%I' END, datname, %[5]s)
	FROM pg_database JOIN pg_roles r ON r.oid = datdba WHERE datname = current_database() \gexec
SELECT %[6]s;
`, identifier(owner), identifier(user), identifier(database), markHolds, literal(owner), p.key.callSQL("take"), fromPackageFunctionsSQL)
}

const fromPackageFunctionsSQL = `FROM pg_proc WHERE proname LIKE 'isonomia\_package\_%' AND pronamespace = 'pg_catalog'::regnamespace`

// revokeOwnerRightsSQL returns statements that remove the rights which are needed only while a file runs. They do not fire the package's event triggers.
func (p packageSQLRunner) revokeOwnerRightsSQL() string {
	owner := p.ownerRole()
	return fmt.Sprintf(`SET session_replication_role = replica; SET synchronous_commit = off; SET client_min_messages = error;
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = %s;
ALTER ROLE %s NOLOGIN PASSWORD NULL;
SELECT 'DROP FUNCTION ' || oid::regprocedure %s \gexec
`, literal(owner), identifier(owner), fromPackageFunctionsSQL) + fmt.Sprintf(tablespaceRightsSQL, "REVOKE", "FROM", literal(owner))
}
