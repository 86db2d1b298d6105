package disnix

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// quote returns an HCL string with exactly this text.
func quote(text string) string { return `"` + escape(text) + `"` }

// escape is quote without the marks. Unlike hclwrite it copes with "$${", and an interpolation may follow its result.
func escape(text string) string {
	var b strings.Builder
	for i, r := range text {
		isSign := r == '$' || r == '%'
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case r == '\n':
			b.WriteString(`\n`)
		case isSign && strings.HasPrefix(text[i+1:], "{"):
			b.WriteString(string(r) + string(r))
		case isSign && (i+1 == len(text) || text[i+1] == '$' || text[i+1] == '%'):
			fmt.Fprintf(&b, `\u%04x`, r)
		case !unicode.IsPrint(r):
			fmt.Fprintf(&b, `\U%08x`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

func list(texts []string) string {
	quoted := make([]string, len(texts))
	for i, text := range texts {
		quoted[i] = quote(text)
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
			written = quote(key)
		}
		fmt.Fprintf(&b, "%s = %s\n", written, expressions[key])
	}
	return name + " = {\n" + b.String() + "}\n"
}

func block(kind, label, body string) string {
	return fmt.Sprintf("%s %s {\n%s}\n", kind, quote(label), body)
}
