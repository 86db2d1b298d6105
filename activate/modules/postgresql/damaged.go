package postgresql

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
)

var _ activate.Salvager = (*Module)(nil)

// Distrust implements activate.Salvager. It opens no session in the database, because a damaged database may refuse connections.
func (m *Module) Distrust(ctx context.Context, in activate.Instance, damaged bool) error {
	if err := awaitServer(ctx, in); err != nil {
		return err
	}
	c, err := m.claim(ctx, in)
	if err != nil {
		return err
	}
	if !c.has(stopped) {
		return fmt.Errorf("cannot record whether database %q is damaged: either the database does not exist, or its service is still running and must be stopped first", c.name)
	}
	statements := ""
	for end, d := range c.there { // replaced databases are on the same disk, so they are not trusted either
		if d.marks[markHolds] != "" && !d.isDamaged() {
			statements += fmt.Sprintf("ALTER DATABASE %s RESET %s;\n", identifier(c.name+end), markHolds)
		}
	}
	if damaged {
		statements += setMark(c.name+stopped, markHolds, dbserver.Damaged)
	}
	_, err = c.ask(ctx, statements)
	return err
}

func (d database) isDamaged() bool { return d.marks[markHolds] == dbserver.Damaged }

// Damaged describes the damaged copies of the database for the user. See activate.Salvager.
func (m *Module) Damaged(ctx context.Context, in activate.Instance) (names []string, err error) {
	c, err := m.find(ctx, in)
	if err != nil {
		return nil, err
	}
	for _, end := range slices.Sorted(maps.Keys(c.there)) {
		if c.there[end].isDamaged() {
			names = append(names, fmt.Sprintf("database %q", c.name+end))
		}
	}
	return names, nil
}

// DropDamaged deletes the damaged copies of the database that a restore has replaced. See activate.Salvager.
func (m *Module) DropDamaged(ctx context.Context, in activate.Instance) error {
	c, err := m.find(ctx, in)
	if err != nil {
		return err
	}
	return c.dropDamagedCopies(ctx)
}

func (c component) dropDamagedCopies(ctx context.Context) (err error) {
	for end, d := range c.there {
		if d.isDamaged() && end != stopped && end != "" {
			err = errors.Join(err, c.discard(ctx, c.name+end))
		}
	}
	return err
}
