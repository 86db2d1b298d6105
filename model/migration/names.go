package migration

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
)

// kind is what the name of a file says about when it runs.
type kind int

const (
	versioned  kind = iota // once
	baseline               // Flyway's B: instead of the versions up to its own, if none has run
	repeatable             // Flyway's R: after the others, whenever it has changed
	callback               // at an event of Flyway
	down
	hidden
)

// The events of Flyway at which callbacks run.
const (
	beforeMigrate       = "beforemigrate"
	beforeEachMigrate   = "beforeeachmigrate"
	afterEachMigrate    = "aftereachmigrate"
	afterMigrateApplied = "aftermigrateapplied"
	afterMigrate        = "aftermigrate"
)

var (
	events = []string{beforeMigrate, beforeEachMigrate, afterEachMigrate, afterMigrateApplied, afterMigrate}
	// eventSubjects stand between "before" or "after" and an optional "error" in the names of all of Flyway's events.
	eventSubjects = strings.Fields(`migrate eachmigrate eachmigratestatement migrateapplied repeatables versioned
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

// stem returns a name without .sql or .sql.gz.
func stem(name string) string {
	unpacked, _ := cutSuffixFold(name, gzipSuffix)
	if s, ok := cutSuffixFold(unpacked, Suffix); ok {
		return s
	}
	return name
}

// identity stays the same if a file is compressed, or if one of Flyway's versions moves to another directory.
func identity(name string) string {
	if _, version := flyway(name); version != "" {
		name = path.Base(name)
	}
	return stem(name)
}

func isSQL(name string) bool { return stem(name) != name }

func lowerBase(name string) string { return strings.ToLower(path.Base(stem(name))) }

// looksLikeSQL reports whether the author of a file may expect it to run.
func looksLikeSQL(name string) bool {
	base := strings.ToLower(path.Base(name))
	return !strings.HasSuffix(base, confSuffix) && slices.ContainsFunc(strings.Split(base, ".")[1:], func(extension string) bool {
		return slices.Contains([]string{"sql", "psql", "pgsql", "mysql", "ddl", "dump"}, strings.TrimRight(extension, "~ "))
	})
}

// flyway returns the prefix, in lower case, and the version of a name such as V1.10__x.sql or R__x.sql; 0 for other names.
func flyway(name string) (prefix byte, version string) {
	head, _, described := strings.Cut(lowerBase(name), "__")
	switch {
	case head == "r" && described:
		return 'r', ""
	case len(head) < 2 || !isDigit(head[1]) || strings.Trim(head[1:], digits+"._") != "":
		return 0, ""
	case described && strings.Contains("vub", head[:1]), path.Base(name)[0] == 'V':
		return head[0], versionKey(head[1:])
	}
	return 0, ""
}

// event returns the event of a callback, in lower case; "" for other names.
func event(name string) string {
	head, _, _ := strings.Cut(lowerBase(name), "__")
	for _, when := range []string{"before", "after"} {
		if subject, ok := strings.CutPrefix(head, when); ok && slices.Contains(eventSubjects, strings.TrimSuffix(subject, "error")) {
			return head
		}
	}
	return ""
}

// siblings is a set of names, each as its stem in lower case.
type siblings map[string]bool

func (s siblings) add(name string) { s[strings.ToLower(stem(name))] = true }

func (s siblings) kind(name string) kind {
	prefix, _ := flyway(name)
	switch {
	case strings.HasPrefix(name, ".") || strings.Contains(name, "/."):
		return hidden
	case prefix == 'u' || s.isDown(strings.ToLower(stem(name))):
		return down
	case prefix == 'b':
		return baseline
	case prefix == 'r':
		return repeatable
	case event(name) != "":
		return callback
	}
	return versioned
}

func (s siblings) isDown(name string) bool {
	if version, ok := strings.CutPrefix(name, "u"); ok && version != "" && isDigit(version[0]) && s["v"+version] {
		return true
	}
	for _, word := range []string{"down", "undo", "rollback"} {
		if strings.HasSuffix(name, "."+word) || slices.Contains(strings.Split(name, "/"), word) {
			return true
		}
		for _, dash := range []string{"_", "-"} { // without a partner, 7_scale_down.sql is an ordinary migration
			if rest, ok := strings.CutSuffix(name, dash+word); ok && (s[rest] || s[rest+dash+"up"]) {
				return true
			}
		}
	}
	return false
}

// ownsDirectory reports whether a name is DIRECTORY/migration.sql or DIRECTORY/up.sql.
func ownsDirectory(name string) bool {
	return strings.Count(name, "/") == 1 && (lowerBase(name) == "migration" || lowerBase(name) == "up")
}

// sortKey returns a string whose bytes sort as the file does: by its version, then by its name with numbers by value.
func sortKey(name string) string {
	if !ownsDirectory(name) {
		name = path.Base(name)
	}
	switch prefix, version := flyway(name); {
	case prefix == 'r' || event(name) != "":
		_, description, _ := strings.Cut(stem(name), "__")
		return "\xff" + numbersByValue(strings.ReplaceAll(description, "_", " "))
	case prefix != 0:
		return "V" + version + "\x00" + numbersByValue(name)
	}
	start := strings.IndexAny(name, digits)
	if start < 0 {
		return name
	}
	version := strings.TrimRight(name[start:len(name)-len(strings.TrimLeft(name[start:], digits+"."))], ".")
	return name[:start] + versionKey(version) + "\x00" + numbersByValue(name[start+len(version):])
}

// versionKey makes 1.10 sort after 1_9, and 1.0 equal to 1.
func versionKey(version string) string {
	parts := strings.FieldsFunc(version, func(r rune) bool { return r == '.' || r == '_' })
	for len(parts) > 1 && strings.Trim(parts[len(parts)-1], "0") == "" {
		parts = parts[:len(parts)-1]
	}
	return numbersByValue(strings.Join(parts, "."))
}

// numbersByValue puts its length before each number, so that numbers of any size sort by value.
func numbersByValue(s string) string {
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
