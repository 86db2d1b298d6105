package postgresql

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// An imported dump, from a file or from another cluster, must bring no rights. A dump is a program, and its functions and views
// keep the rights of their owner. So it is loaded by a role that owns only this database, and its objects stay that role's.

const ownerEnd = ".owner" // the role's name is the database's name plus this suffix

// fromElsewhere reports whether a payload was imported. This cluster's own snapshots always have facts.
func fromElsewhere(p activate.Payload) bool { return p.Facts == nil }

// fillForeign loads an imported payload into an empty database.
func (c component) fillForeign(ctx context.Context, name string, p activate.Payload, d *description) error {
	guard, err := c.restrict(ctx)
	if err != nil {
		return err
	}
	return c.asOwner(ctx, name, func(own server) error {
		if guard == "" { // this psql runs a dump's shell commands: not as a user that the server trusts
			own.by = runner.Nobody()
		}
		load := func(file string) error {
			f, err := os.Open(filepath.Join(p.Dir, file))
			if err != nil {
				return err
			}
			defer f.Close()
			r, w := io.Pipe()
			defer r.Close() // so that copying ends with psql
			go func() { w.CloseWithError(withoutRights(w, f)) }()
			return own.run(ctx, name, io.MultiReader(strings.NewReader(guard), r))
		}
		if d.Server == "" {
			return load(plainFile)
		}
		if !d.Public {
			if err := c.administer(ctx, name, "DROP SCHEMA public;\n"); err != nil {
				return err
			}
		}
		for _, part := range []struct{ file, then string }{{beforeFile, forLoading}, {rowsFile, rowsLoaded}, {afterFile, allLoaded}} {
			if err := load(part.file); err != nil {
				return err
			}
			if err := c.administer(ctx, name, part.then); err != nil {
				return err
			}
		}
		return nil
	})
}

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

// as returns a server that connects to a database as role, by the socket or else by 127.0.0.1.
func (s server) as(ctx context.Context, database, role, password string) (server, error) {
	own := s
	own.user, own.password, own.by = role, password, runner.LookupUser(s.user)
	var refused error
	for _, at := range []string{s.socket, "127.0.0.1"} {
		own.socket = at
		err := own.run(ctx, database, strings.NewReader("SELECT 1;\n"))
		if err == nil {
			return own, nil
		}
		refused = errors.Join(refused, err)
	}
	return own, fmt.Errorf("role %q cannot log in with a password, but must load the objects of a service or an archive: let pg_hba.conf allow that (local all all scram-sha-256): %w",
		role, refused)
}

// powerless returns statements that create a role that may log in and has no administrative rights.
func powerless(role, password string) string {
	return made(role) + fmt.Sprintf("ALTER ROLE %s LOGIN NOSUPERUSER NOCREATEDB NOCREATEROLE NOREPLICATION NOBYPASSRLS PASSWORD %s;\n", identifier(role), literal(password))
}

// made returns a statement that creates a role without rights, unless it exists.
func made(role string) string {
	return fmt.Sprintf("SELECT format('CREATE ROLE %%I', %[1]s) WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = %[1]s) \\gexec\n", literal(role))
}

// claims matches the lines of a dump that only administrators may run, and \restrict and \unrestrict.
var claims = regexp.MustCompile(`^(ALTER .* OWNER TO .*;|ALTER DEFAULT PRIVILEGES FOR ROLE .*;|COMMENT ON EXTENSION .*;|\\(un)?restrict .*)\r?\n?$`)

var quoteTag = regexp.MustCompile(`\$[A-Za-z_]*\$`)

// withoutRights copies a dump without the lines that claims matches. Rows and dollar-quoted function bodies stay as they are.
func withoutRights(w io.Writer, r io.Reader) error {
	in, out := bufio.NewReaderSize(r, 1<<16), bufio.NewWriterSize(w, 1<<16)
	copying, body := false, ""
	for start := true; ; {
		line, err := in.ReadSlice('\n')
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		drops := false
		switch {
		case copying:
			copying = !start || string(bytes.TrimRight(line, "\r\n")) != `\.`
		case start && body == "" && claims.Match(line):
			drops = true
		case start && body == "" && bytes.HasPrefix(line, []byte("COPY ")) && bytes.HasSuffix(bytes.TrimRight(line, "\r\n"), []byte(" FROM stdin;")):
			copying = true
		default:
			for _, tag := range quoteTag.FindAll(line, -1) {
				if body == "" {
					body = string(tag)
				} else if body == string(tag) {
					body = ""
				}
			}
		}
		if !drops {
			if _, err := out.Write(line); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return out.Flush()
		}
		start = err == nil
	}
}
