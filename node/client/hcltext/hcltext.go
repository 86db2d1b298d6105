// Package hcltext quotes arbitrary text as an HCL string, for commands that generate models.
package hcltext

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/model/config/written"
)

// Quote returns an HCL string literal whose value is exactly text.
func Quote(text string) string { return `"` + Escape(text) + `"` }

// Label is like Quote, for the label of a block. A label is not evaluated, so it has no placeholders.
func Label(text string) string { return written.RestoreCharacters(Quote(text)) }

// Escape is like Quote, without the quotation marks. Unlike hclwrite it handles "$${", and its result may be followed by an interpolation.
func Escape(text string) string {
	var b strings.Builder
	text = written.ProtectCharacters(text)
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
