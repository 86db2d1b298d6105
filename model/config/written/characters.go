package written

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// HCL converts every string to Unicode's composed form (NFC). A file name with a separate accent would then name another file.
// So a model may write a character as a placeholder, such as @{U+0301}, which is replaced only after evaluation.
const characterMark = "@{U+"

var characterPattern = regexp.MustCompile(regexp.QuoteMeta(characterMark) + `[0-9A-F]{4,6}\}`)

// ProtectCharacters writes the characters that HCL would change as placeholders. Most text has none, and is returned as it is.
func ProtectCharacters(text string) string {
	text = characterPattern.ReplaceAllStringFunc(text, func(lookalike string) string { return placeholder('@') + lookalike[1:] })
	if norm.NFC.IsNormalString(text) {
		return text
	}
	var out strings.Builder
	for _, r := range text {
		if s := string(r); norm.NFC.PropertiesString(s).BoundaryBefore() && norm.NFC.IsNormalString(s) {
			out.WriteRune(r)
		} else {
			out.WriteString(placeholder(r))
		}
	}
	return out.String()
}

func placeholder(r rune) string { return fmt.Sprintf("%s%04X}", characterMark, r) }

// RestoreCharacters is the inverse of ProtectCharacters.
func RestoreCharacters(text string) string {
	if !strings.Contains(text, characterMark) {
		return text
	}
	return characterPattern.ReplaceAllStringFunc(text, func(found string) string {
		code, _ := strconv.ParseInt(found[len(characterMark):len(found)-1], 16, 32) // the pattern admits only digits
		return string(rune(code))
	})
}
