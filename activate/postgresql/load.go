package postgresql

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/dbserver"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Files of imported payloads and of those from earlier releases: one plain dump, and the roles.
const (
	plainFile = "dump.sql"
	rolesFile = "roles.json"
)

// Load loads the payload into a database beside the state, verifies it, and renames it into place. The replaced state
// stays as NAME.old. A later Load of that same state only renames it back.
func (m *Module) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	c, err := m.claim(ctx, in)
	if err != nil {
		return err
	}
	if c.has("") {
		return fmt.Errorf("load database %q: it is live", c.name)
	}
	if end, ok := c.holding(p.Facts); ok {
		if end == stopped {
			return nil
		}
		return c.replace(ctx, end)
	}
	d, err := describe(p)
	if err == nil {
		err = suitHeaders(p.Dir, firstNumber(d.Server))
	}
	if err != nil {
		return err
	}
	tablespaces, err := c.tablespaces(ctx)
	if err != nil {
		return err
	}
	has, err := c.names(ctx, "SELECT json_build_array(rolname) FROM pg_roles;")
	if err != nil {
		return err
	}
	for i, r := range d.Roles { // logins are made at the start, for the services that use the database now
		if fromElsewhere(p) || r.Name == types.UsersRole(c.name) || strings.HasPrefix(r.Name, c.name+types.LoginMark) {
			d.Roles[i] = role{Name: r.Name}
		}
	}
	if _, err := c.ask(ctx, createRoles(d.Roles, has)); err != nil {
		return fmt.Errorf("make roles: %w", err)
	}
	_ = c.tidy(ctx, time.Now().Add(time.Second)) // an older replaced state; if it cannot be dropped, there are two
	err = m.make(ctx, in, c, d.create(tablespaces), func(name string) error {
		fill := c.fill
		if fromElsewhere(p) {
			fill = c.fillForeign
		}
		if err := fill(ctx, name, p, d); err != nil {
			return err
		}
		got, err := fingerprint(ctx, c.server, name)
		if err == nil {
			err = dbserver.CompareFacts(p.Facts, got)
		}
		if err == nil && p.Facts != nil {
			_, err = c.ask(ctx, setMark(name, markHolds, dbserver.Digest(p.Facts)))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("load database %q: %w", c.name, err)
	}
	return nil
}

// describe reads the description of a payload's database.
func describe(p activate.Payload) (*description, error) {
	b, err := os.ReadFile(filepath.Join(p.Dir, propertiesFile))
	if errors.Is(err, fs.ErrNotExist) {
		d := &description{Encoding: p.Facts["encoding"], Collate: p.Facts["collate"], CType: p.Facts["ctype"], Public: true}
		if d.Roles, err = dbserver.ReadList[role](filepath.Join(p.Dir, rolesFile)); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return d, err
	}
	var d description
	if err == nil {
		err = json.Unmarshal(b, &d)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s of the payload: %w", propertiesFile, err)
	}
	return &d, nil
}

func (s server) tablespaces(ctx context.Context) ([]string, error) {
	return s.names(ctx, "SELECT json_build_array(spcname) FROM pg_tablespace;")
}

func (s server) names(ctx context.Context, question string) ([]string, error) {
	rows, err := s.ask(ctx, question)
	var all []string
	for _, r := range rows {
		all = append(all, r.Text(0))
	}
	return all, err
}

// forLoading disables CHECK constraints, so that rows can load in any order, and lets functions search all schemas. The
// rows were valid when they were written, and are verified at the end.
const forLoading = `SET synchronous_commit = off;
UPDATE pg_catalog.pg_class SET relchecks = 0 WHERE relchecks > 0 AND relnamespace IN (SELECT oid FROM pg_catalog.pg_namespace WHERE ` + users + `);
UPDATE pg_catalog.pg_proc SET proconfig = proconfig || ARRAY['search_path=' || ` + path + ` || ', "isonomia loading"'] WHERE pronamespace IN (SELECT oid FROM pg_catalog.pg_namespace WHERE ` + users + `)
	AND prolang NOT IN (SELECT oid FROM pg_catalog.pg_language WHERE lanname IN ('internal', 'c')) AND prokind <> 'a' AND coalesce(pg_catalog.array_to_string(proconfig, ' '), '') NOT LIKE '%search_path=%';
`

const rowsLoaded = `UPDATE pg_catalog.pg_class c SET relchecks = n FROM (SELECT conrelid, count(*) AS n FROM pg_catalog.pg_constraint WHERE contype = 'c' GROUP BY conrelid) k
	WHERE conrelid = c.oid AND relchecks <> n AND relnamespace IN (SELECT oid FROM pg_catalog.pg_namespace WHERE ` + users + `);
`

const allLoaded = `UPDATE pg_catalog.pg_proc SET proconfig = nullif(ARRAY(SELECT c FROM pg_catalog.unnest(proconfig) c WHERE c NOT LIKE '%"isonomia loading"'), '{}')
	WHERE pg_catalog.array_to_string(proconfig, ' ') LIKE '%"isonomia loading"%';
`

// fill loads a payload into an empty database.
func (c component) fill(ctx context.Context, name string, p activate.Payload, d *description) (err error) {
	tablespaces, err := c.tablespaces(ctx)
	if err != nil {
		return err
	}
	guard, err := c.restrict(ctx)
	if err != nil {
		return err
	}
	l := loader{component: c, database: name, guard: guard}
	defer func() { err = errors.Join(err, l.close(context.WithoutCancel(ctx))) }()
	if !d.Public {
		if err := c.administer(ctx, name, "DROP SCHEMA public;\n"); err != nil {
			return err
		}
	}
	if d.Server == "" { // of an earlier release
		return l.load(ctx, filepath.Join(p.Dir, plainFile), "")
	}
	for _, s := range []struct{ file, then string }{{beforeFile, forLoading + d.move(tablespaces, "rp")}, {rowsFile, rowsLoaded}, {afterFile, allLoaded + d.move(tablespaces, "miI")}} {
		if err := l.load(ctx, filepath.Join(p.Dir, s.file), s.then); err != nil {
			return err
		}
	}
	if err := l.close(ctx); err != nil {
		return err
	}
	_, err = c.ask(ctx, d.apply(name))
	return err
}

// restrict returns the \restrict line to put before a dump, with a random key that the dump cannot know.
func (s server) restrict(ctx context.Context) (string, error) {
	if ok, err := s.restricts(ctx); err != nil || !ok {
		return "", err
	}
	return `\restrict ` + rand.Text() + "\n", nil
}

// Verify compares the database with the payload's facts, unless Load did so and no client has written since.
func (m *Module) Verify(ctx context.Context, in activate.Instance, p activate.Payload) error {
	c, err := m.claim(ctx, in)
	if err != nil {
		return err
	}
	name := c.state()
	if name == "" {
		return fmt.Errorf("verify database %q: it is not there", c.name)
	}
	if end, ok := c.holding(p.Facts); ok && end == stopped {
		return nil
	}
	return c.admit(ctx, name, func() error {
		got, err := fingerprint(ctx, c.server, name)
		if err != nil {
			return fmt.Errorf("verify database %q: %w", name, err)
		}
		return dbserver.CompareFacts(p.Facts, got)
	})
}
