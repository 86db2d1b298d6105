package types

import (
	"slices"
	"strconv"
	"strings"
)

// PostgreSQLVersion is the major version of a PostgreSQLServer. The planner sets it, for the server and for its databases.
var PostgreSQLVersion = Setting{"postgresqlVersion", ""}

// PostgreSQLTLS is the setting that, when set to RequireTLS, makes a PostgreSQL server refuse connections without TLS.
var PostgreSQLTLS = Setting{"postgresqlTLS", ""}

// RequireTLS is the only value of PostgreSQLTLS.
const RequireTLS = "require"

// OldestPostgreSQL is the first major version that a PostgreSQLServer may have.
const OldestPostgreSQL = 13

// ReadURL names the output with the connection URL for the read-only replicas of a database's server.
const ReadURL = "read_url"

// ReadPort returns the port of the read-only replicas at a service's virtual address, given the port of the primary.
func ReadPort(primary int) int { return primary ^ 1 } // for example, the primary's port 5432 gives 5433; the result never exceeds 65535

// AttrPostgreSQL is the node attribute that lists the node's Installations and CollationUses. It is hidden from models.
const AttrPostgreSQL = "isonomia_postgresql"

// Installation describes the programs of one major version of PostgreSQL on a node.
type Installation struct {
	Major int
	// Collation is the name and version of the library that defines the sort order of text, or "" if unknown. Indexes depend on it.
	Collation string
	// Extensions lists the installed extensions that PostgreSQL does not ship itself.
	Extensions []string
	// ICU is the version of the ICU library, which sorts text in ICU collations.
	ICU string
}

// FormatInstallations returns the value of AttrPostgreSQL, as "15:glibc 2.36:postgis vector:ICU 72,17:glibc 2.36:".
func FormatInstallations(all []Installation) string {
	clean := strings.NewReplacer(",", "_", ":", "_").Replace
	entries := make([]string, len(all))
	for i, x := range all {
		entries[i] = strconv.Itoa(x.Major) + ":" + clean(x.Collation) + ":" + clean(strings.Join(x.Extensions, " "))
		if x.ICU != "" {
			entries[i] += ":" + clean(x.ICU)
		}
	}
	return strings.Join(entries, ",")
}

// Installations decodes the PostgreSQL versions installed on a node from its attributes, oldest version first.
func Installations(attributes map[string]string) (all []Installation) {
	for entry := range strings.SplitSeq(attributes[AttrPostgreSQL], ",") {
		fields := strings.Split(entry+":::", ":")
		if major, err := strconv.Atoi(fields[0]); err == nil && major > 0 {
			all = append(all, Installation{major, fields[1], strings.Fields(fields[2]), fields[3]})
		}
	}
	slices.SortStableFunc(all, func(a, b Installation) int { return a.Major - b.Major })
	return all
}

// MajorVersion returns the first number of a server's version, as 15 for "postgresql 15.8"; 0 if there is none.
func MajorVersion(server string) int {
	r, _ := parseServerVersion(server)
	return r.major
}
