package disnix

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/internal/hcltext"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func list(texts []string) string {
	quoted := make([]string, len(texts))
	for i, text := range texts {
		quoted[i] = hcltext.Quote(text)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

var identifier = regexp.MustCompile(`^[A-Za-z_][\w-]*$`)

// table returns an attribute with a map of expressions, or "" for an empty map.
func table(name string, expressions map[string]string) string {
	if len(expressions) == 0 {
		return ""
	}
	var b strings.Builder
	for _, key := range state.SortedKeys(expressions) {
		written := key
		if !identifier.MatchString(key) || key == "for" {
			written = hcltext.Quote(key)
		}
		fmt.Fprintf(&b, "%s = %s\n", written, expressions[key])
	}
	return name + " = {\n" + b.String() + "}\n"
}

func block(kind, label, body string) string {
	return fmt.Sprintf("%s %s {\n%s}\n", kind, hcltext.Quote(label), body)
}
