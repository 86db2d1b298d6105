package mysql

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/dbserver"
)

// A payload's files.
const (
	tablesFile      = "1-tables.sql"
	rowsFile        = "2-rows.sql"
	definitionsFile = "definitions.json"
)

// Dump reads all rows and the sums of their hashes in one transaction, and saves the tables' structure and the definitions.
func (m *Module) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (activate.Payload, error) {
	facts, err := m.dump(ctx, in, dir, final)
	if err != nil {
		return activate.Payload{}, fmt.Errorf("dump database %q: %w", databaseOf(in), err)
	}
	return activate.Payload{Dir: dir, Facts: facts}, nil
}

func (m *Module) dump(ctx context.Context, in activate.Instance, dir string, final bool) (map[string]string, error) {
	c, err := m.find(ctx, in)
	if err == nil && !c.before { // a database that is not adopted yet is only read
		c, err = m.claim(ctx, in)
	}
	if err != nil {
		return nil, err
	}
	if err := c.lost(in); err != nil {
		return nil, err
	}
	live, err := m.IsActive(in)
	if err != nil || !c.whole() || final && live {
		return nil, errors.Join(err, errors.New("it is absent, not complete, or not stopped"))
	}
	reader, drop, err := c.reader(ctx, c.name)
	if err != nil {
		return nil, err
	}
	defer drop()
	before, err := reader.schema(ctx, c.name)
	if err != nil {
		return nil, err
	}
	d, err := reader.define(ctx, c.name, c.name)
	if err != nil {
		return nil, err
	}
	structure, err := reader.structure(ctx, c.name, d.Views, "--skip-triggers")
	if err != nil {
		return nil, err
	}
	tables, err := reader.tables(ctx, c.name)
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, rowsFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	facts, err := reader.say(ctx, c.name, tables, f)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if err := reader.describe(ctx, c.name, facts); err != nil {
		return nil, err
	}
	if facts[dbserver.FactSchema] != before {
		return nil, errors.New("its tables were changed while it was dumped: try again")
	}
	facts["grants"] = d.digest()
	b, err := json.MarshalIndent(d, "", "\t")
	if err != nil {
		return nil, err
	}
	err = errors.Join(os.WriteFile(filepath.Join(dir, tablesFile), []byte(structure), 0o600), os.WriteFile(filepath.Join(dir, definitionsFile), append(b, '\n'), 0o600))
	if err != nil {
		return nil, err
	}
	if c.before {
		return facts, nil // other clients may write to it
	}
	if !live {
		c.journal.Holds = dbserver.Digest(facts)
		err = c.save()
	} else if !c.journal.Since.IsZero() && time.Since(c.journal.Since) > keepOld {
		_ = c.tidy(ctx) // the next dump tries again
	}
	return facts, err
}
