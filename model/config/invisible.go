package config

import (
	"fmt"
	"regexp"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
)

var spaceAfterHeredoc = regexp.MustCompile(`^(<<-?[\w-]+)[ \t]+\n`)

// addSyntaxErrors reports a file's syntax errors, with a special hint if the cause is a character that editors do not show.
func (r *Reporter) addSyntaxErrors(diags hcl.Diagnostics, text []byte) {
	for _, found := range firstSyntaxError(diags) {
		d := fromHCL(found)
		if found.Subject != nil && found.Subject.Start.Byte < len(text) {
			if hint := invisibleCharacterHint(text[found.Subject.Start.Byte:]); hint != "" {
				d.Hint = hint
			}
		}
		r.add(d)
	}
}

func invisibleCharacterHint(rest []byte) string {
	if m := spaceAfterHeredoc.FindSubmatch(rest); m != nil {
		return fmt.Sprintf("Remove the spaces after %s.", m[1])
	}
	switch c, _ := utf8.DecodeRune(rest); {
	case c == '\ufeff':
		return "Remove the byte order mark here. Such a mark is often left when two files are concatenated."
	case c >= utf8.RuneSelf && unicode.In(c, unicode.Z, unicode.Cf):
		return fmt.Sprintf("Replace the invisible character %U here by an ordinary space.", c)
	}
	return ""
}
