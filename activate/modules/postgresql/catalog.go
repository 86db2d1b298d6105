package postgresql

import (
	"fmt"
	"strings"
)

// dumpScope says which part of a dump depends on an object.
type dumpScope string

const (
	scopeWholeDump   dumpScope = "r" // the whole dump depends on the object
	scopeDefinitions dumpScope = "d" // only the dump's definitions depend on the object, and they are finished before the rows
)

// watchedCatalog selects objects of a system catalog that PostgreSQL reads in their current version, ignoring the transaction's snapshot, when it resolves a
// name or prints a definition or value.
type watchedCatalog struct {
	table, where string
	scope        dumpScope
	version      string // an expression that changes with the object
	lockRows     bool   // true if no relation lock protects these objects, so their catalog rows must be locked
}

const (
	inUserSchemaSQL = ` IN (SELECT oid FROM pg_namespace WHERE ` + users + `)`
	// relationVersionSQL is an expression that changes with a relation's name, file or columns. xmin would also change with a harmless GRANT.
	relationVersionSQL = `hashtextextended(ROW(relname, relnamespace, relfilenode, ARRAY(SELECT ROW(attname, atttypid) FROM pg_attribute WHERE attrelid = o.oid AND attnum > 0 ORDER BY attnum))::text, 0)`
)

var watchedCatalogs = []watchedCatalog{
	{"pg_class", "relkind IN ('r', 'p', 'S') AND relnamespace" + inUserSchemaSQL, scopeWholeDump, relationVersionSQL, false},
	{"pg_class", "relkind = 'c' AND relnamespace" + inUserSchemaSQL, scopeWholeDump, relationVersionSQL, true},
	{"pg_namespace", users, scopeWholeDump, "xmin", true},
	{"pg_enum", "enumtypid IN (SELECT oid FROM pg_type WHERE typnamespace" + inUserSchemaSQL + ")", scopeWholeDump, "xmin", true},
	{"pg_class", "relkind IN ('v', 'm', 'f') AND relnamespace" + inUserSchemaSQL, scopeDefinitions, relationVersionSQL, false},
	{"pg_class", "relkind IN ('i', 'I') AND relnamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_type", "typrelid = 0 AND typelem = 0 AND typnamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_proc", "pronamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_trigger", "NOT tgisinternal AND tgrelid IN (SELECT oid FROM pg_class WHERE relpersistence <> 't')", scopeDefinitions, "xmin", true},
	{"pg_operator", "oprnamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_opclass", "opcnamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_collation", "collnamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_statistic_ext", "stxnamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_ts_config", "cfgnamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_ts_dict", "dictnamespace" + inUserSchemaSQL, scopeDefinitions, "xmin", true},
	{"pg_authid", "true", scopeDefinitions, "hashtext(rolname)", false},
}

// objectVersionsSQL returns a query with a column v, "SCOPE CATALOG OID VERSION", for each object in watchedCatalogs.
func objectVersionsSQL() string {
	var all []string
	for _, c := range watchedCatalogs {
		all = append(all, fmt.Sprintf("SELECT tableoid, oid, concat_ws(' ', '%s', '%s', oid, %s) AS v FROM %[2]s o WHERE %[4]s", c.scope, c.table, c.version, c.where))
	}
	return strings.Join(all, "\nUNION ALL ")
}

// listObjectVersionsSQL returns a statement that prints the catalog objects' versions in lines of limited length, without other databases' roles.
func listObjectVersionsSQL() string {
	return `SELECT json_build_array('versions', string_agg(v, ',')) FROM (` + objectVersionsSQL() + `) o WHERE tableoid <> 'pg_authid'::regclass
	OR oid IN (SELECT refobjid FROM pg_shdepend JOIN pg_database d ON d.oid = dbid WHERE datname = current_database()) GROUP BY oid::bigint / 1000;` + "\n"
}

// changedObjectSQL returns a statement that prints an object whose listed version is gone. New objects do not disturb a dump.
func changedObjectSQL(versions []string, definitionsToo bool) string {
	return fmt.Sprintf(`SELECT json_build_array(split_part(v, ' ', 2), split_part(v, ' ', 3)) FROM (SELECT unnest(string_to_array(%s, ',')) AS v
	EXCEPT SELECT v FROM (%s) o) gone WHERE %t OR starts_with(v, '%s') LIMIT 1;`, literal(strings.Join(versions, ",")), objectVersionsSQL(), definitionsToo, scopeWholeDump)
}

// lockCatalogRowsSQL returns statements that lock the catalog rows of a scope without waiting, and print objects that are being changed.
func lockCatalogRowsSQL(s dumpScope) string {
	var b strings.Builder
	for _, c := range watchedCatalogs {
		if c.lockRows && c.scope == s {
			fmt.Fprintf(&b, `WITH locked AS (SELECT oid FROM %[1]s WHERE %[2]s FOR SHARE SKIP LOCKED)
	SELECT json_build_array('%[1]s', oid, true) FROM (SELECT oid FROM %[1]s WHERE %[2]s EXCEPT TABLE locked) busy LIMIT 1;`+"\n", c.table, c.where)
		}
	}
	return b.String()
}
