package pgserver

import (
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Providers of collations, as the catalogs name them.
const (
	providerLibC = "c"
	providerICU  = "i"
)

// databaseVersionsSince is the major version from which a database records the version of its collation.
const databaseVersionsSince = 15

// askDatabases lists them with the provider of their collation; "" if that sorts by code point. Those that are being loaded or were
// replaced serve nobody. The verb is for an expression that says whether the version has changed.
const askDatabases = `SELECT datname, datallowconn AND datconnlimit <> -2 AND datname !~ '[.]stopped$',
	CASE WHEN provider <> 'c' OR datcollate !~* '^(C|POSIX)([.]|$)' THEN provider END, %s
	FROM pg_database d, to_jsonb(d) j, coalesce(j->>'datlocprovider', 'c') provider
	WHERE datname NOT IN ('template0', 'template1') AND datname !~ '[.](loading|old([.]\d+)?|damaged\d*)$' ORDER BY datname`

// askOrdered lists the indexes and the tables with ranges that use a collation, with its provider and whether its version has
// changed. $1 and $2 say that of the database's own. pg_depend has the collations in expressions and conditions.
const askOrdered = `SELECT DISTINCT relation::regclass::text, CASE collprovider WHEN 'd' THEN $1 ELSE collprovider::text END,
	CASE collprovider WHEN 'd' THEN $2::bool ELSE collversion <> pg_collation_actual_version(c.oid) END
	FROM (SELECT indexrelid, unnest(indcollation::oid[]) FROM pg_index
		UNION SELECT partrelid, unnest(partcollation::oid[]) FROM pg_partitioned_table WHERE partstrat = 'r'
		UNION SELECT objid, refobjid FROM pg_depend JOIN pg_index ON objid = indexrelid WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_collation'::regclass) u (relation, used)
	JOIN pg_collation c ON c.oid = used JOIN pg_class r ON r.oid = relation
	WHERE relpersistence <> 't' AND (collprovider <> 'c' OR collcollate !~* '^(C|POSIX)([.]|$)') ORDER BY 1`

// survey is an answer of Collations. It holds while the server runs and nobody writes.
type survey struct {
	activity string
	use      types.CollationUse
}

var _ activate.CollationReader = (*Module)(nil)

// Collations implements activate.CollationReader.
func (m *Module) Collations(ctx context.Context, stateDir string) (types.CollationUse, error) {
	l := Layout(stateDir)
	c, err := l.Connect(ctx)
	if err != nil {
		return types.CollationUse{}, err
	}
	defer c.Close()
	activity, err := c.Value(ctx, askActivity+" || pg_postmaster_start_time()")
	known, _ := m.surveys.Load(stateDir)
	if last, _ := known.(survey); err != nil || last.activity == activity {
		return last.use, err
	}
	changed := "false"
	if pglocal.ServerMajor(l.Sockets()) >= databaseVersionsSince {
		changed = "datcollversion <> pg_database_collation_actual_version(d.oid)"
	}
	databases, err := c.Query(ctx, fmt.Sprintf(askDatabases, changed))
	var found ordered
	for _, d := range databases {
		if err == nil {
			err = found.addDatabase(ctx, l, d[0], d[1] == "true", d[2], d[3] == "true")
		}
	}
	if err != nil {
		return types.CollationUse{}, err
	}
	use := types.CollationUse{LibC: types.ListNames(found.libC), ICU: types.ListNames(found.icu), Stale: types.ListNames(found.stale)}
	m.surveys.Store(stateDir, survey{activity, use})
	return use, nil
}

// ordered names what depends on a collation, as in types.CollationUse.
type ordered struct{ libC, icu, stale []string }

func (o *ordered) add(name, provider string, changed bool) {
	once := func(names []string) []string {
		if len(names) > 0 && names[len(names)-1] == name {
			return names
		}
		return append(names, name)
	}
	switch provider {
	case providerLibC:
		o.libC = once(o.libC)
	case providerICU:
		o.icu = once(o.icu)
	default:
		return
	}
	if changed {
		o.stale = once(o.stale)
	}
}

// addDatabase counts a database's own collation even if no index names it: conditions and JSON use it without saying so.
func (o *ordered) addDatabase(ctx context.Context, l Layout, name string, open bool, provider string, changed bool) error {
	var rows [][]string
	if open {
		c, err := pglocal.Connect(ctx, l.Sockets(), name)
		if err == nil {
			defer c.Close()
			rows, err = c.Query(ctx, askOrdered, provider, changed)
		}
		if err != nil {
			return fmt.Errorf("read the indexes of database %q: %w", name, err)
		}
	}
	for _, row := range rows {
		o.add(row[0]+" in "+name, row[1], row[2] == "true")
	}
	if !slices.ContainsFunc(rows, func(row []string) bool { return row[1] == provider && (row[2] == "true" || !changed) }) {
		o.add("database "+name, provider, changed)
	}
	return nil
}
