package postgresql

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// loader loads a snapshot of this cluster. The server runs a guest's code while it makes and fills the guest's objects.
// That code can undo SET ROLE, so those parts get a login of their own.
type loader struct {
	component
	database, guard string
	mender          *dumpFixer
	secret          string  // of the login; "": there is no login
	login           *server // nil: not tried yet
}

// loadRole returns the name of a role that exists only during a load. The name is ASCII, so it is the same in all encodings.
func (c component) loadRole(purpose string) string {
	return fmt.Sprintf("isonomia_load_%s_%.8x", purpose, sha256.Sum256([]byte(c.name)))
}

// load loads a file part by part. At the end, the administrator runs the statements in then.
func (l *loader) load(ctx context.Context, path, then string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	parts, err := split(f, l.mender.sourceDescription.guests())
	if err != nil {
		return err
	}
	for i, p := range parts {
		by, to, tail := l.server, int64(math.MaxInt64), "\nRESET client_encoding;\n"+pinned+then
		if i+1 < len(parts) {
			to, tail = parts[i+1].from, ""
		}
		head := l.guard + "SET synchronous_commit = off; SET role = none;\n" + p.head
		if p.guest != "" {
			if by, err = l.invite(ctx, p); err != nil {
				return err
			}
			if p.guest != databaseOwner {
				head += "SET ROLE " + identifier(p.guest) + ";\n"
			}
		}
		run := func(r io.Reader) error {
			return by.run(ctx, l.database, io.MultiReader(strings.NewReader(head), r, strings.NewReader(tail)))
		}
		if text := io.NewSectionReader(f, p.from, to-p.from); filepath.Base(path) == rowsFile { // nothing in it needs mending
			err = run(text)
		} else {
			err = withRewrittenDump(text, l.mender.fixStatement, run)
		}
		if tail = ""; err == nil {
			err = l.mender.keyRetry.finish(ctx, l.server, l.database, run)
		}
		if err == nil && p.guest != "" && len(p.parents) > 0 {
			err = l.administer(ctx, l.database, l.setParentsOwner(p, recordedOwner))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recordedOwner is the owner of table c that pg_shdepend knows. It omits the first superuser and the predefined roles.
const recordedOwner = `(SELECT refobjid FROM pg_shdepend JOIN pg_database d ON d.oid = dbid WHERE datname = current_database() AND (classid, objid, deptype) = (c.tableoid, c.oid, 'o'))`

// setParentsOwner lends a part its parent tables, or takes them back: only their owner may give them children. It
// changes pg_class alone, because ALTER TABLE would rewrite their grants. A superuser's tables are never lent.
func (l *loader) setParentsOwner(p part, owner string) (statements string) {
	for _, name := range slices.Compact(slices.Clone(p.parents)) {
		statements += fmt.Sprintf("UPDATE pg_class c SET relowner = %s WHERE oid = to_regclass(%s) AND %s IN (SELECT oid FROM pg_roles WHERE NOT rolsuper);\n", owner, l.mender.textExpression(name), recordedOwner)
	}
	return statements
}

// lend grants a role the rights that a guest needs to recreate its objects. The dump's own grants come later, or were revoked.
const lend = `DECLARE guest oid := %[1]s::regrole; what text; BEGIN
FOR what IN WITH n AS (SELECT oid FROM pg_namespace WHERE %[3]s)
	SELECT 'SCHEMA ' || oid::regnamespace FROM n
	UNION ALL SELECT 'ROUTINE ' || oid::regprocedure FROM pg_proc WHERE pronamespace IN (TABLE n) AND NOT has_function_privilege(guest, oid, 'EXECUTE')
	UNION SELECT 'TABLE ' || oid::regclass FROM pg_class, unnest('{SELECT,INSERT,TRIGGER}'::text[]) p WHERE relowner = guest AND relkind IN ('r', 'p', 'v', 'f') AND NOT has_table_privilege(guest, oid, p)
LOOP EXECUTE 'GRANT ALL ON ' || what || ' TO %[2]s'; END LOOP; END`

// invite makes the login anew, with the rights of the part's guest and of no other.
func (l *loader) invite(ctx context.Context, p part) (server, error) {
	if l.secret == "" {
		l.secret = rand.Text()
	}
	login, rights, guest := l.loadRole("login"), l.loadRole("rights"), identifier(p.guest)
	s := l.dismiss() + made(rights) + powerless(login, l.secret) + fmt.Sprintf("GRANT CREATE ON DATABASE %s TO %s;\n", identifier(l.database), rights)
	if p.guest == databaseOwner { // that role takes no members, and is none
		s += fmt.Sprintf("ALTER DATABASE %s OWNER TO %s; GRANT %s TO %[2]s;\n", identifier(l.database), login, rights)
	}
	s += l.guard + p.head + pinned // names are in the dump's encoding from here on
	if p.guest != databaseOwner {
		s += fmt.Sprintf("GRANT %s TO %s; GRANT %[2]s TO %s;\n", rights, guest, login)
	}
	s += "DO " + literal(fmt.Sprintf(lend, literal(guest), rights, users)) + ";\n"
	s += l.setParentsOwner(p, literal(guest)+"::regrole")
	for _, need := range p.needs {
		s += fmt.Sprintf("GRANT %s TO %s;\n", need, rights)
	}
	if err := l.administer(ctx, l.database, s); err != nil {
		return server{}, fmt.Errorf("create a login for role %q: %w", p.guest, err)
	}
	if l.login == nil {
		own, err := l.as(ctx, l.database, login, l.secret)
		if err != nil {
			return server{}, err
		}
		l.login = &own
	}
	return *l.login, nil
}

// dismiss returns statements that drop the load's roles and their rights. Event triggers are disabled meanwhile,
// because they may write rows.
func (l *loader) dismiss() string {
	return fmt.Sprintf(`SET synchronous_commit = off; SET session_replication_role = replica; ALTER DATABASE %s OWNER TO CURRENT_USER;
SELECT format('DROP OWNED BY %%1$I; DROP ROLE %%1$I', rolname) FROM pg_roles WHERE rolname IN ('%s', '%s') \gexec
`, identifier(l.database), l.loadRole("login"), l.loadRole("rights"))
}

func (l *loader) close(ctx context.Context) error {
	if l.secret == "" {
		return nil
	}
	l.secret, l.login = "", nil
	return l.administer(ctx, l.database, l.dismiss())
}
