package migration

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
)

// fileKind says when an SQL file is executed, as indicated by its name.
type fileKind int

const (
	kindVersioned      fileKind = iota // an ordinary migration, which is executed once
	kindFlywayBaseline                 // Flyway's B prefix: replaces all versions up to its own, if none has been applied
	kindRepeatable                     // Flyway's R prefix: executed after the others, whenever it has changed
	kindFlywayCallback                 // executed at a Flyway event, such as beforeMigrate
	kindDownMigration
	kindHidden
)

// The Flyway events for which callbacks are supported.
const (
	beforeMigrate       = "beforemigrate"
	beforeEachMigrate   = "beforeeachmigrate"
	afterEachMigrate    = "aftereachmigrate"
	afterMigrateApplied = "aftermigrateapplied"
	afterMigrate        = "aftermigrate"
)

var (
	supportedFlywayEvents = []string{beforeMigrate, beforeEachMigrate, afterEachMigrate, afterMigrateApplied, afterMigrate}
	// flywayEventNameStems lists the middle parts of Flyway's event names, between "before" or "after" and an optional "error".
	flywayEventNameStems = strings.Fields(`migrate eachmigrate eachmigratestatement migrateapplied repeatables versioned
		undo eachundo eachundostatement clean info validate baseline repair connect createschema`)
)

const (
	gzipSuffix = ".gz"
	digits     = "0123456789"
)

func cutSuffixFold(s, suffix string) (string, bool) {
	if n := len(s) - len(suffix); n >= 0 && strings.EqualFold(s[n:], suffix) {
		return s[:n], true
	}
	return s, false
}

func trimSQLSuffix(name string) string {
	unpacked, _ := cutSuffixFold(name, gzipSuffix)
	if s, ok := cutSuffixFold(unpacked, Suffix); ok {
		return s
	}
	return name
}

// migrationID identifies a migration even after its file is compressed or, for a versioned Flyway file, moved to another directory.
func migrationID(name string) string {
	if _, version := parseFlywayName(name); version != "" {
		name = path.Base(name)
	}
	return trimSQLSuffix(name)
}

func isSQL(name string) bool { return trimSQLSuffix(name) != name }

func lowerCaseBaseName(name string) string { return strings.ToLower(path.Base(trimSQLSuffix(name))) }

func looksLikeSQL(name string) bool {
	base := strings.ToLower(path.Base(name))
	return !strings.HasSuffix(base, flywayConfigSuffix) && slices.ContainsFunc(strings.Split(base, ".")[1:], func(extension string) bool {
		return slices.Contains([]string{"sql", "psql", "pgsql", "mysql", "ddl", "dump"}, strings.TrimRight(extension, "~ "))
	})
}

// parseFlywayName returns the lower-case prefix and the version of a name such as V1.10__x.sql or R__x.sql. The prefix is 0 for other names.
func parseFlywayName(name string) (prefix byte, version string) {
	head, _, described := strings.Cut(lowerCaseBaseName(name), "__")
	switch {
	case head == "r" && described:
		return 'r', ""
	case len(head) < 2 || !isDigit(head[1]) || strings.Trim(head[1:], digits+"._") != "":
		return 0, ""
	case described && strings.Contains("vub", head[:1]), path.Base(name)[0] == 'V':
		return head[0], versionSortKey(head[1:])
	}
	return 0, ""
}

// flywayCallbackEvent returns the lower-case Flyway event that a callback file is named after, or "" for other files.
func flywayCallbackEvent(name string) string {
	head, _, _ := strings.Cut(lowerCaseBaseName(name), "__")
	for _, when := range []string{"before", "after"} {
		if subject, ok := strings.CutPrefix(head, when); ok && slices.Contains(flywayEventNameStems, strings.TrimSuffix(subject, "error")) {
			return head
		}
	}
	return ""
}

// fileNameSet is a set of the files in one folder, by lower-case name without the SQL suffix.
type fileNameSet map[string]bool

func (s fileNameSet) add(name string) { s[strings.ToLower(trimSQLSuffix(name))] = true }

func (s fileNameSet) classifyFile(name string) fileKind {
	prefix, _ := parseFlywayName(name)
	switch {
	case strings.HasPrefix(name, ".") || strings.Contains(name, "/."):
		return kindHidden
	case prefix == 'u' || s.isDownMigration(strings.ToLower(trimSQLSuffix(name))):
		return kindDownMigration
	case prefix == 'b':
		return kindFlywayBaseline
	case prefix == 'r':
		return kindRepeatable
	case flywayCallbackEvent(name) != "":
		return kindFlywayCallback
	}
	return kindVersioned
}

func (s fileNameSet) isDownMigration(name string) bool {
	if version, ok := strings.CutPrefix(name, "u"); ok && version != "" && isDigit(version[0]) && s["v"+version] {
		return true
	}
	for _, word := range []string{"down", "undo", "rollback"} {
		if strings.HasSuffix(name, "."+word) || slices.Contains(strings.Split(name, "/"), word) {
			return true
		}
		for _, dash := range []string{"_", "-"} { // without a matching up file, 7_scale_down.sql is an ordinary migration
			if rest, ok := strings.CutSuffix(name, dash+word); ok && (s[rest] || s[rest+dash+"up"]) {
				return true
			}
		}
	}
	return false
}

func isDirectoryPerMigration(name string) bool {
	return strings.Count(name, "/") == 1 && (lowerCaseBaseName(name) == "migration" || lowerCaseBaseName(name) == "up")
}

// executionSortKey returns a string that sorts bytewise in execution order: by version, and then by name, comparing numbers by value.
func executionSortKey(name string) string {
	if !isDirectoryPerMigration(name) {
		name = path.Base(name)
	}
	switch prefix, version := parseFlywayName(name); {
	case prefix == 'r' || flywayCallbackEvent(name) != "":
		_, description, _ := strings.Cut(trimSQLSuffix(name), "__")
		return "\xff" + naturalSortKey(strings.ReplaceAll(description, "_", " "))
	case prefix != 0:
		return "V" + version + "\x00" + naturalSortKey(name)
	}
	start := strings.IndexAny(name, digits)
	if start < 0 {
		return name
	}
	version := strings.TrimRight(name[start:len(name)-len(strings.TrimLeft(name[start:], digits+"."))], ".")
	return name[:start] + versionSortKey(version) + "\x00" + naturalSortKey(name[start+len(version):])
}

// versionSortKey returns a sort key in which 1.10 comes after 1_9, and 1.0 equals 1.
func versionSortKey(version string) string {
	parts := strings.FieldsFunc(version, func(r rune) bool { return r == '.' || r == '_' })
	for len(parts) > 1 && strings.Trim(parts[len(parts)-1], "0") == "" {
		parts = parts[:len(parts)-1]
	}
	return naturalSortKey(strings.Join(parts, "."))
}

// naturalSortKey prefixes each number in s with its length, so that numbers of any size sort by value.
func naturalSortKey(s string) string {
	var b strings.Builder
	for {
		start := strings.IndexAny(s, digits)
		if start < 0 {
			return b.String() + s
		}
		rest := strings.TrimLeft(s[start:], digits)
		number := cmp.Or(strings.TrimLeft(s[start:len(s)-len(rest)], "0"), "0")
		fmt.Fprintf(&b, "%s%03d%s", s[:start], len(number), number)
		s = rest
	}
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
