package pgserver

import (
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// The providers of collations, as PostgreSQL's catalogs abbreviate them.
const (
	providerLibC = "c"
	providerICU  = "i"
)

const firstMajorWithCollationVersion = 15

// databaseCollationsQuery lists the databases in use, each with its collation's provider ("" if it sorts by code point). %s is replaced by an
// expression that tells whether the collation's version has changed.
const databaseCollationsQuery = `SELECT datname, datallowconn AND datconnlimit <> -2 AND datname !~ '[.]stopped$',
	CASE WHEN provider <> 'c' OR datcollate !~* '^(C|POSIX)([.]|$)' THEN provider END, %s
	FROM pg_database d, to_jsonb(d) j, coalesce(j->>'datlocprovider', 'c') provider
	WHERE datname NOT IN ('template0', 'template1') AND datname !~ '[.](loading|old([.]\d+)?|damaged\d*)$' ORDER BY datname`

// collatedRelationsQuery lists the indexes and range-partitioned tables that use a collation, with its provider and whether its version has changed.
// $1 and $2 give those values for the database's default collation. pg_depend has the collations used in expressions and predicates.
const collatedRelationsQuery = `SELECT DISTINCT relation::regclass::text, CASE collprovider WHEN 'd' THEN $1 ELSE collprovider::text END,
	CASE collprovider WHEN 'd' THEN $2::bool ELSE collversion <> pg_collation_actual_version(c.oid) END
	FROM (SELECT indexrelid, unnest(indcollation::oid[]) FROM pg_index
		UNION SELECT partrelid, unnest(partcollation::oid[]) FROM pg_partitioned_table WHERE partstrat = 'r'
		UNION SELECT objid, refobjid FROM pg_depend JOIN pg_index ON objid = indexrelid WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_collation'::regclass) u (relation, used)
	JOIN pg_collation c ON c.oid = used JOIN pg_class r ON r.oid = relation
	WHERE relpersistence <> 't' AND (collprovider <> 'c' OR collcollate !~* '^(C|POSIX)([.]|$)') ORDER BY 1`

// cachedCollationUse is a cached result of Collations. It is valid until the server restarts or a transaction writes.
type cachedCollationUse struct {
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
	activity, err := c.Value(ctx, writeActivityQuery+" || pg_postmaster_start_time()")
	known, _ := m.collationCache.Load(stateDir)
	if last, _ := known.(cachedCollationUse); err != nil || last.activity == activity {
		return last.use, err
	}
	changed := "false"
	if pglocal.ServerMajor(l.Sockets()) >= firstMajorWithCollationVersion {
		changed = "datcollversion <> pg_database_collation_actual_version(d.oid)"
	}
	databases, err := c.Query(ctx, fmt.Sprintf(databaseCollationsQuery, changed))
	var found collationDependents
	for _, d := range databases {
		if err == nil {
			err = found.addDatabase(ctx, l, d[0], d[1] == "true", d[2], d[3] == "true")
		}
	}
	if err != nil {
		return types.CollationUse{}, err
	}
	use := types.CollationUse{LibC: types.ListNames(found.libC), ICU: types.ListNames(found.icu), Stale: types.ListNames(found.stale)}
	m.collationCache.Store(stateDir, cachedCollationUse{activity, use})
	return use, nil
}

// collationDependents lists the indexes and databases whose sort order depends on a collation library, as in types.CollationUse.
type collationDependents struct{ libC, icu, stale []string }

func (o *collationDependents) addDependent(name, provider string, changed bool) {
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

// addDatabase adds a database's indexes, and its default collation even if no index names it: predicates and JSON use that implicitly.
func (o *collationDependents) addDatabase(ctx context.Context, l Layout, name string, open bool, provider string, changed bool) error {
	var rows [][]string
	if open {
		c, err := pglocal.Connect(ctx, l.Sockets(), name)
		if err == nil {
			defer c.Close()
			rows, err = c.Query(ctx, collatedRelationsQuery, provider, changed)
		}
		if err != nil {
			return fmt.Errorf("read the indexes of database %q: %w", name, err)
		}
	}
	for _, row := range rows {
		o.addDependent(row[0]+" in "+name, row[1], row[2] == "true")
	}
	if !slices.ContainsFunc(rows, func(row []string) bool { return row[1] == provider && (row[2] == "true" || !changed) }) {
		o.addDependent("database "+name, provider, changed)
	}
	return nil
}
