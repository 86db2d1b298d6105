package types

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// PostgreSQLCollations, if it is AnyCollation, lets the data of a PostgreSQLServer go to nodes that sort texts in another way.
var PostgreSQLCollations = Setting{"postgresqlCollations", ""}

// AnyCollation is the only value of PostgreSQLCollations.
const AnyCollation = "any"

// CollationUse says what in a server depends on the version of a library that sorts texts. Each field is a result of ListNames.
type CollationUse struct {
	LibC, ICU string
	Stale     string // what was made with another version than the present one
}

const (
	shownNames = 8
	maxName    = 100 // characters

	useMark = "@" // Installations ignores such an entry
	maxUses = 16 << 10
)

// ListNames returns the first few of some names, for people; "" if there is none.
func ListNames(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), shownNames)] {
		shown = append(shown, fmt.Sprintf("%.*s", maxName, name))
	}
	if more := len(names) - len(shown); more > 0 {
		shown = append(shown, fmt.Sprint(more, " more"))
	}
	return strings.Join(shown, "; ")
}

// FormatCollationUses returns what follows FormatInstallations in AttrPostgreSQL. uses are by custody key. Those that
// do not fit stay unknown.
func FormatCollationUses(uses map[string]CollationUse) (text string) {
	clean := func(r rune) rune {
		if !unicode.IsPrint(r) || strings.ContainsRune(",:{}", r) {
			return '?'
		}
		return r
	}
	for _, component := range slices.Sorted(maps.Keys(uses)) {
		use := uses[component]
		entry := "," + useMark + strings.Join([]string{component, strings.Map(clean, use.LibC), strings.Map(clean, use.ICU), strings.Map(clean, use.Stale)}, ":")
		if len(text)+len(entry) <= maxUses {
			text += entry
		}
	}
	return text
}

// CollationUses returns what the attributes of a node say of the servers whose primary it has, or had last.
func CollationUses(attributes map[string]string) map[string]CollationUse {
	uses := map[string]CollationUse{}
	for entry := range strings.SplitSeq(attributes[AttrPostgreSQL], ",") {
		if rest, ok := strings.CutPrefix(entry, useMark); ok && strings.Count(rest, ":") >= 3 {
			fields := strings.Split(rest, ":")
			uses[fields[0]] = CollationUse{fields[1], fields[2], fields[3]}
		}
	}
	return uses
}
