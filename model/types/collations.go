package types

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// PostgreSQLCollations is the setting that, when set to AnyCollation, lets a PostgreSQL server move to nodes with a different collation library.
var PostgreSQLCollations = Setting{"postgresqlCollations", ""}

// AnyCollation is the only value of PostgreSQLCollations.
const AnyCollation = "any"

// CollationUse lists the objects in a PostgreSQL server that depend on the version of a collation library. Each field is formatted by ListNames.
type CollationUse struct {
	LibC, ICU string
	Stale     string // database objects that were created with a collation library version other than the installed one
}

const (
	maxListedNames      = 8
	maxListedNameLength = 100 // the length limit is in characters, not bytes

	collationEntryPrefix  = "@" // prefix of a collation entry in AttrPostgreSQL; Installations skips such entries
	maxCollationUsesBytes = 16 << 10
)

// ListNames joins the first few names for a message, and says how many more there are. It returns "" for an empty list.
func ListNames(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), maxListedNames)] {
		shown = append(shown, fmt.Sprintf("%.*s", maxListedNameLength, name))
	}
	if more := len(names) - len(shown); more > 0 {
		shown = append(shown, fmt.Sprint(more, " more"))
	}
	return strings.Join(shown, "; ")
}

// FormatCollationUses encodes uses, keyed by component, as the last part of AttrPostgreSQL. Entries beyond the size limit are dropped.
func FormatCollationUses(uses map[string]CollationUse) (text string) {
	clean := func(r rune) rune {
		if !unicode.IsPrint(r) || strings.ContainsRune(",:{}", r) {
			return '?'
		}
		return r
	}
	for _, component := range slices.Sorted(maps.Keys(uses)) {
		use := uses[component]
		entry := "," + collationEntryPrefix + strings.Join([]string{component, strings.Map(clean, use.LibC), strings.Map(clean, use.ICU), strings.Map(clean, use.Stale)}, ":")
		if len(text)+len(entry) <= maxCollationUsesBytes {
			text += entry
		}
	}
	return text
}

// CollationUses decodes from a node's attributes the collation use of each server whose primary runs, or last ran, on that node.
func CollationUses(attributes map[string]string) map[string]CollationUse {
	uses := map[string]CollationUse{}
	for entry := range strings.SplitSeq(attributes[AttrPostgreSQL], ",") {
		if rest, ok := strings.CutPrefix(entry, collationEntryPrefix); ok && strings.Count(rest, ":") >= 3 {
			fields := strings.Split(rest, ":")
			uses[fields[0]] = CollationUse{fields[1], fields[2], fields[3]}
		}
	}
	return uses
}

var (
	languageTagPattern = regexp.MustCompile(`^[a-z]{2,3}(-[A-Za-z0-9]+)*$`)
	libcLocalePattern  = regexp.MustCompile(`^(C|POSIX|[a-z]{2,3}_[A-Z]{2})(\.[\w-]+)?(@\w+)?$`)
)

// IsLanguageTag reports whether locale is an ICU language tag, such as "de-DE".
func IsLanguageTag(locale string) bool { return languageTagPattern.MatchString(locale) }

// IsLocale reports whether locale is an ICU language tag, or a C library locale such as "de_DE.UTF-8".
func IsLocale(locale string) bool {
	return IsLanguageTag(locale) || libcLocalePattern.MatchString(locale)
}
