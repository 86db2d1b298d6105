package mysql

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dumps"
)

// A payload's files.
const (
	tablesFile      = "1-tables.sql"
	rowsFile        = "2-rows.sql"
	definitionsFile = dumps.MySQLExport
)

// Dump saves the definitions, the rows and the sums of their hashes, all as of one moment.
func (m *Module) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (activate.Payload, error) {
	return m.DumpInto(ctx, in, dir, final, activate.FilesIn(dir))
}

var _ activate.StreamDumper = (*Module)(nil)

// DumpInto implements activate.StreamDumper.
func (m *Module) DumpInto(ctx context.Context, in activate.Instance, dir string, final bool, large activate.FileSink) (activate.Payload, error) {
	p, err := m.dump(ctx, in, dir, final, large)
	if err != nil {
		return activate.Payload{}, fmt.Errorf("dump database %q: %w", databaseOf(in), err)
	}
	return *p, nil
}

func (m *Module) dump(ctx context.Context, in activate.Instance, dir string, final bool, large activate.FileSink) (*activate.Payload, error) {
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
		return nil, errors.Join(err, errors.New("cannot take the snapshot: either the database is missing or incomplete, or this snapshot requires a stopped service and the service is still running"))
	}
	at, facts, err := c.saveRows(ctx, large)
	if err != nil {
		return nil, err
	}
	d := at.definitions
	if err := c.permissions(ctx, c.name, d); err != nil {
		return nil, err
	}
	d.Texts, d.Server = at.definitionHashes(), c.is.String()
	facts["grants"] = d.digest()
	b, err := json.MarshalIndent(d, "", "\t")
	if err != nil {
		return nil, err
	}
	err = errors.Join(os.WriteFile(filepath.Join(dir, tablesFile), []byte(at.structure+scriptEndMarker), 0o600), os.WriteFile(filepath.Join(dir, definitionsFile), append(b, '\n'), 0o600))
	if err != nil {
		return nil, err
	}
	p := &activate.Payload{Dir: dir, Facts: facts, Server: c.is.String(), Schema: at.definitionsDigest(), Left: d.left}
	if c.before {
		return p, nil // other clients may write to it
	}
	if !live {
		c.journal.Holds = payloadIdentity(*p)
		err = c.save()
	} else if !c.journal.Since.IsZero() && time.Since(c.journal.Since) > keepOld {
		_ = c.tidy(ctx) // the next dump tries again
	}
	return p, err
}

// saveRows holds the database while it writes the rows to a new file.
func (c *component) saveRows(ctx context.Context, into activate.FileSink) (*consistentView, map[string]string, error) {
	reader, drop, err := c.reader(ctx, c.name)
	if err != nil {
		return nil, nil, err
	}
	defer drop()
	defer c.allowLargePackets(ctx)()
	at, err := reader.openConsistentView(ctx, c.name, maxFreezeAttempts, liveLockWaitSeconds)
	if err != nil {
		return nil, nil, err
	}
	defer at.close()
	var facts map[string]string
	err = into(rowsFile, func(w io.Writer) (err error) {
		if facts, err = at.dumpRowsAndFacts(w); err == nil {
			_, err = io.WriteString(w, scriptEndMarker)
		}
		return err
	})
	return at, facts, err
}
