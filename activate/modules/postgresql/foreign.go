package postgresql

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// An imported dump, from a file or from another cluster, must bring no rights. A dump is a program, and its functions and views
// keep the rights of their owner. So it is loaded by a role that owns only this database, and its objects go only to roles
// without rights elsewhere.

const ownerEnd = ".owner" // the role's name is the database's name plus this suffix

// fromElsewhere reports whether a payload was imported. This cluster's own snapshots always have facts.
func fromElsewhere(p activate.Payload) bool { return p.Facts == nil }

// asOwner gives the database called name to the component's owner role, and calls work with a server that connects as that role.
func (c component) asOwner(ctx context.Context, name string, work func(own server) error) error {
	role, secret := c.name+ownerEnd, rand.Text()
	_, err := c.ask(ctx, powerless(role, secret)+fmt.Sprintf("ALTER DATABASE %s OWNER TO %s;", identifier(name), identifier(role)))
	if err != nil {
		return fmt.Errorf("make role %q: %w", role, err)
	}
	defer func() {
		_, _ = c.ask(context.WithoutCancel(ctx), fmt.Sprintf("ALTER ROLE %s NOLOGIN PASSWORD NULL;", identifier(role))) // nobody has the password
	}()
	own, err := c.as(ctx, name, role, secret)
	if err != nil {
		return err
	}
	return work(own)
}

// as returns a server that connects to a database as role, by the socket or else by TCP.
func (s server) as(ctx context.Context, database, role, password string) (server, error) {
	own := s
	own.user, own.password, own.by = role, password, cmp.Or(s.by, runner.LookupUser(s.user))
	var refused error
	for at := range s.addresses(ctx) {
		own.socket = at
		err := own.run(ctx, database, strings.NewReader("SELECT 1;\n"))
		if err == nil {
			return own, nil
		}
		refused = errors.Join(refused, err)
	}
	return own, fmt.Errorf("role %q cannot log in with a password, but must do so to run the SQL of a package, snapshot or archive: let pg_hba.conf allow that (local all all scram-sha-256): %w",
		role, refused)
}

// addresses yields where the server may be reached, the likeliest first.
func (s server) addresses(ctx context.Context) iter.Seq[string] {
	return func(yield func(string) bool) {
		if !yield(s.socket) {
			return
		}
		listening, _ := s.names(ctx, `SELECT json_build_array(CASE WHEN a IN ('*', '0.0.0.0') THEN '127.0.0.1' WHEN a = '::' THEN '::1' ELSE a END)
			FROM regexp_split_to_table(current_setting('listen_addresses'), '[ ,"]+') a WHERE a <> '';`) // if it fails, so has the socket
		slices.Values(listening)(yield)
	}
}

// powerless returns statements that create a role that may log in and has no administrative rights.
func powerless(role, password string) string {
	return made(role) + fmt.Sprintf("ALTER ROLE %s LOGIN NOSUPERUSER NOCREATEDB NOCREATEROLE NOREPLICATION NOBYPASSRLS PASSWORD %s;\n", identifier(role), literal(password))
}

// made returns a statement that creates a role without rights, unless it exists.
func made(role string) string {
	return fmt.Sprintf("SELECT format('CREATE ROLE %%I', %[1]s) WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = %[1]s) \\gexec\n", literal(role))
}
