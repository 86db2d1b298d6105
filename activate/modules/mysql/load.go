package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/dumps"
)

// Files of imported payloads and of those from earlier releases: one plain dump, and the accounts.
const (
	plainFile    = dumps.PlainFile
	accountsFile = "accounts.json"
)

const endWithin = 20 * time.Second // for the sessions of an interrupted load to end

// Load loads the payload into a database beside the state, verifies it, and exchanges the tables of the two. The
// replaced tables stay in NAME.old. A later Load of that same state only exchanges them back.
func (m *Module) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	if err := m.load(ctx, in, p); err != nil {
		return fmt.Errorf("load database %q: %w", databaseOf(in), err)
	}
	return nil
}

func (m *Module) load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	if live, err := m.IsActive(in); err != nil || live {
		return errors.Join(err, errors.New("it is live"))
	}
	c, err := m.claim(ctx, in)
	if err != nil {
		return err
	}
	want, j := payloadIdentity(p), &c.journal
	if p.Facts != nil && c.whole() && j.Holds == want {
		return nil
	}
	if err := m.Made(in); err != nil {
		return err
	}
	defer c.overrideGlobalVariables(ctx, largePacketsVariable, trustFunctionCreatorsVar)()
	c.loading = true
	if p.Facts != nil && c.whole() && j.Old != nil && j.Was == want && c.has(old) {
		j.New, j.Next, j.Phase = j.Old, want, toNew
	} else {
		if err := c.markLoading(ctx, p); err != nil {
			return err
		}
		if j.New, err = c.fill(ctx, p); err != nil {
			remains := c.is.dropDatabaseSQL(c.name + fresh)
			if !c.whole() {
				remains += c.is.dropDatabaseSQL(c.name)
			}
			_, dropping := c.ask(context.WithoutCancel(ctx), remains)
			return errors.Join(err, dropping)
		}
		if err := c.endSessions(ctx, c.name+old, endWithin); err != nil {
			return err
		}
		if err := c.tidy(ctx); err != nil {
			return err
		}
		j.Next, j.Phase = "", toOld
		if p.Facts != nil {
			j.Next = want
		}
	}
	j.Old = nil
	switch {
	case c.whole() && j.Phase == toOld && c.isDamaged(ctx):
		if err := c.prepareDamagedSetAside(ctx); err != nil {
			return err
		}
	case c.whole():
		if j.Old, err = c.define(ctx, c.name, c.name); err != nil {
			return err
		}
	case j.Phase == toOld: // the database is absent or incomplete
		if _, err := c.ask(ctx, c.is.dropDatabaseSQL(c.name)); err != nil {
			return err
		}
		j.Phase = fromNew
	}
	if err := c.save(); err != nil {
		return err
	}
	return c.move(ctx)
}

// markLoading creates NAME.loading if there is no state. After a load that fails, Start then refuses to create an empty one.
func (c *component) markLoading(ctx context.Context, p activate.Payload) error {
	if c.whole() || fromElsewhere(p) {
		return nil
	}
	c.there[loading] = c.owner
	_, err := c.ask(ctx, c.created(c.name+loading))
	return err
}

// fill loads the payload into NAME.new and verifies it. It returns the definitions to create once the tables have moved.
func (c *component) fill(ctx context.Context, p activate.Payload) (*definitions, error) {
	name := c.name + fresh
	// A session of an interrupted load would otherwise write into this one.
	if err := c.endSessions(ctx, name, endWithin); err != nil {
		return nil, err
	}
	_, err := c.ask(ctx, c.is.dropDatabaseSQL(name)+c.created(name))
	if err != nil {
		return nil, err
	}
	fill := c.fillWith
	if fromElsewhere(p) {
		fill = c.fillForeign
	}
	d, err := fill(ctx, name, p)
	if err != nil {
		return nil, err
	}
	loaded, got, err := c.readIdleDatabase(ctx, name)
	if err != nil {
		return nil, err
	}
	got["grants"] = d.digest()
	if err := errors.Join(dbserver.CompareFacts(p.Facts, got), d.verifyLoadedDefinitions(loaded)); err != nil {
		return nil, err
	}
	if err := c.omitViews(p, loaded.definitions.Views); err != nil {
		return nil, err
	}
	off, on := loaded.referenceFixupStatements()
	d.Links = on
	return d, c.runReferenceFixups(ctx, name, off)
}

// omitViews tells p.Omit of the views that worked in the source, and lack another database here. Without Omit they are an error.
func (c *component) omitViews(p activate.Payload, loaded []view) error {
	source, err := readDefinitions(p.Dir, c.name)
	if errors.Is(err, fs.ErrNotExist) { // a plain dump fails at such a view
		return nil
	} else if err != nil {
		return err
	}
	for _, v := range source.Views {
		if v.Broken || !slices.ContainsFunc(loaded, func(l view) bool { return l.Name == v.Name && l.Broken }) || len(v.outside()) == 0 {
			continue
		}
		what := fmt.Sprintf("view %q, which needs %v", v.Name, v.outside())
		if p.Omit == nil {
			return fmt.Errorf("cannot restore %s: the view refers to objects in another database that are missing on this server; create those objects first, or drop the view", what)
		}
		p.Omit(what)
	}
	return nil
}

func (c *component) fillWith(ctx context.Context, name string, p activate.Payload) (*definitions, error) {
	d, err := readDefinitions(p.Dir, c.name)
	if errors.Is(err, fs.ErrNotExist) { // from an earlier release, or imported
		if charset := p.Facts["charset"]; charset != "" {
			if _, err := c.ask(ctx, fmt.Sprintf("ALTER DATABASE %s CHARACTER SET %s COLLATE %s;", identifier(name), literal(charset), literal(p.Facts["collation"]))); err != nil {
				return nil, err
			}
		}
		if err := c.loadDumpFile(ctx, name, filepath.Join(p.Dir, plainFile), createTablesSessionSQL, func(line []byte) []byte { return adaptDumpLine(line, c.name) }); err != nil {
			return nil, err
		}
		d, err := c.define(ctx, name, name)
		if err != nil {
			return nil, err
		}
		if d.Accounts, err = dbserver.ReadList[grant](filepath.Join(p.Dir, accountsFile)); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return d, err
	}
	if err != nil {
		return nil, err
	}
	if err := c.loadTables(ctx, name, p.Dir, cmp.Or(d.Name, c.name)); err != nil {
		return nil, err
	}
	for _, role := range d.Principals { // the server takes a definer that is no known role for an account
		if role.Host == "" {
			if _, err := c.ask(ctx, role.createSQL()); err != nil {
				return nil, err
			}
		}
	}
	if err := d.put(ctx, c.server, name); err != nil {
		return nil, err
	}
	return d, c.runText(ctx, name, d.scriptOf(d.Each, true, c.is.wrapStoredProgram)) // to be verified; they are withheld
}

// Verify compares the database with the payload's facts, unless Load did so and no client has written since.
func (m *Module) Verify(ctx context.Context, in activate.Instance, p activate.Payload) error {
	c, err := m.claim(ctx, in)
	if err != nil {
		return err
	}
	if !c.whole() {
		return fmt.Errorf("verify database %q: the database is missing or incomplete", c.name)
	}
	if p.Facts == nil || c.journal.Holds == payloadIdentity(p) {
		return nil
	}
	loaded, got, err := c.readIdleDatabase(ctx, c.name)
	if err == nil {
		d := loaded.definitions
		err = c.permissions(ctx, c.name, d)
		got["grants"] = d.digest()
	}
	if err != nil {
		return fmt.Errorf("verify database %q: %w", c.name, err)
	}
	return dbserver.CompareFacts(p.Facts, got)
}
