package types

import (
	"slices"
	"strconv"
	"strings"
)

// PostgreSQLVersion is the major version of a PostgreSQLServer. The planner sets it, for the server and for its databases.
var PostgreSQLVersion = Setting{"postgresqlVersion", ""}

// PostgreSQLTLS, if it is RequireTLS, has a PostgreSQLServer refuse connections without TLS.
var PostgreSQLTLS = Setting{"postgresqlTLS", ""}

// RequireTLS is the only value of PostgreSQLTLS.
const RequireTLS = "require"

// OldestPostgreSQL is the first major version that a PostgreSQLServer may have.
const OldestPostgreSQL = 13

// ReadURL is the name of the output that is LoginURL for the replicas of a database's server.
const ReadURL = "read_url"

// ReadPort returns the port that leads to the replicas, at the virtual address whose given port leads to the primary.
func ReadPort(primary int) int { return primary ^ 1 } // 5433 for 5432, and never beyond 65535

// AttrPostgreSQL is the attribute in which a node announces its Installations and CollationUses. Models do not see it.
const AttrPostgreSQL = "isonomia_postgresql"

// Installation describes the programs of one major version of PostgreSQL on a node.
type Installation struct {
	Major int
	// Collation names the library that sorts texts, with its version; "" if unknown. Indexes depend on it.
	Collation string
	// Extensions are those that PostgreSQL does not ship itself.
	Extensions []string
	// ICU is Collation for the texts that ICU sorts.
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

// Installations returns what the attributes of a node announce, the oldest version first.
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
	r, _ := parseRelease(server)
	return r.major
}
