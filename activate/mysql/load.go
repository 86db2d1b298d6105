package mysql

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/dbserver"
)

// Files of imported payloads and of those from earlier releases: one plain dump, and the accounts.
const (
	plainFile    = "dump.sql"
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
	want, j := dbserver.Digest(p.Facts), &c.journal
	if p.Facts != nil && c.whole() && j.Holds == want {
		return nil
	}
	if err := m.Made(in); err != nil {
		return err
	}
	if p.Facts != nil && c.whole() && j.Old != nil && j.Was == want && c.has(old) {
		j.New, j.Next, j.Phase = j.Old, want, toNew
	} else {
		if err := c.scaffold(ctx, p); err != nil {
			return err
		}
		if j.New, err = c.fill(ctx, p); err != nil {
			remains := dropped(c.name + fresh)
			if !c.whole() {
				remains += dropped(c.name)
			}
			_, dropping := c.ask(context.WithoutCancel(ctx), remains)
			return errors.Join(err, dropping)
		}
		if err := errors.Join(c.endSessions(ctx, c.name+old, endWithin), c.tidy(ctx)); err != nil {
			return err
		}
		j.Next, j.Phase = "", toOld
		if p.Facts != nil {
			j.Next = want
		}
	}
	j.Old = nil
	switch {
	case c.whole():
		if j.Old, err = c.define(ctx, c.name, c.name); err != nil {
			return err
		}
	case j.Phase == toOld: // the database is at most a scaffold
		if _, err := c.ask(ctx, dropped(c.name)); err != nil {
			return err
		}
		j.Phase = fromNew
	}
	if err := c.save(); err != nil {
		return err
	}
	return c.move(ctx)
}

// scaffold creates the payload's tables, without rows, if there is no state. A column's default may use a sequence by its qualified name,
// so that sequence must exist in the component's database. Meanwhile the database NAME.loading marks the scaffold as incomplete.
func (c *component) scaffold(ctx context.Context, p activate.Payload) error {
	_, err := os.Stat(filepath.Join(p.Dir, tablesFile))
	if errors.Is(err, fs.ErrNotExist) || err == nil && (c.whole() || fromElsewhere(p)) {
		err = nil
	} else if err == nil {
		_, err = c.ask(ctx, c.created(c.name+loading)+dropped(c.name)+c.created(c.name))
		if err == nil {
			err = c.loadTables(ctx, c.name, p.Dir, tablesFile)
		}
		c.there[loading] = c.owner
	}
	return err
}

// fill loads the payload into NAME.new and verifies it. It returns the definitions to create once the tables have moved.
func (c *component) fill(ctx context.Context, p activate.Payload) (*definitions, error) {
	name := c.name + fresh
	// A session of an interrupted load would otherwise write into this one.
	if err := c.endSessions(ctx, name, endWithin); err != nil {
		return nil, err
	}
	_, err := c.ask(ctx, dropped(name)+c.created(name))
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
	got, err := c.look(ctx, name)
	if err != nil {
		return nil, err
	}
	got["grants"] = d.digest()
	return d, dbserver.CompareFacts(p.Facts, got)
}

func (c *component) fillWith(ctx context.Context, name string, p activate.Payload) (*definitions, error) {
	load := func(file string) error {
		f, err := os.Open(filepath.Join(p.Dir, file))
		if err != nil {
			return err
		}
		defer f.Close()
		return c.run(ctx, name, f)
	}
	b, err := os.ReadFile(filepath.Join(p.Dir, definitionsFile))
	if errors.Is(err, fs.ErrNotExist) { // from an earlier release, or imported
		if charset := p.Facts["charset"]; charset != "" {
			if _, err := c.ask(ctx, fmt.Sprintf("ALTER DATABASE %s CHARACTER SET %s COLLATE %s;", identifier(name), literal(charset), literal(p.Facts["collation"]))); err != nil {
				return nil, err
			}
		}
		if err := load(plainFile); err != nil {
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
	var d definitions
	if err == nil {
		err = json.Unmarshal(b, &d)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s of the payload: %w", definitionsFile, err)
	}
	if err := c.loadTables(ctx, name, p.Dir, tablesFile, rowsFile); err != nil {
		return nil, err
	}
	return &d, d.put(ctx, c.server, name)
}

// Verify compares the database with the payload's facts, unless Load did so and no client has written since.
func (m *Module) Verify(ctx context.Context, in activate.Instance, p activate.Payload) error {
	c, err := m.claim(ctx, in)
	if err != nil {
		return err
	}
	if !c.whole() {
		return fmt.Errorf("verify database %q: it is not there, or not complete", c.name)
	}
	if p.Facts == nil || c.journal.Holds == dbserver.Digest(p.Facts) {
		return nil
	}
	got, err := c.look(ctx, c.name)
	if err == nil {
		var d definitions
		err = c.permissions(ctx, c.name, &d)
		got["grants"] = d.digest()
	}
	if err != nil {
		return fmt.Errorf("verify database %q: %w", c.name, err)
	}
	return dbserver.CompareFacts(p.Facts, got)
}
