package config

import (
	"fmt"
	"regexp"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
)

var spaceAfterHeredoc = regexp.MustCompile(`^(<<-?[\w-]+)[ \t]+\n`)

// addSyntax reports the syntax errors of a file, and names their cause if an editor does not show it.
func (r *Reporter) addSyntax(diags hcl.Diagnostics, text []byte) {
	for _, found := range firstSyntaxError(diags) {
		d := fromHCL(found)
		if found.Subject != nil && found.Subject.Start.Byte < len(text) {
			if hint := invisibleHint(text[found.Subject.Start.Byte:]); hint != "" {
				d.Hint = hint
			}
		}
		r.add(d)
	}
}

func invisibleHint(rest []byte) string {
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
