// Package words formats ages, counts and tables for people, and makes untrusted text safe for a terminal.
package words

import (
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
)

// controlSequence matches a terminal escape sequence with its parameters, as in ECMA-48.
var controlSequence = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|.)?`)

// Drives reports whether r is a control character other than newline and tab. That includes bidirectional controls,
// which can disguise a line's content.
func Drives(r rune) bool {
	return r != '\n' && r != '\t' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r))
}

// Clean removes escape sequences and control characters from untrusted text, such as names and the output of services.
func Clean(text string) string {
	text = strings.ToValidUTF8(text, "\uFFFD") // a single byte can be a control character to a terminal with another character set
	if !strings.ContainsFunc(text, Drives) {
		return text
	}
	return strings.Map(func(r rune) rune {
		if Drives(r) {
			return -1
		}
		return r
	}, controlSequence.ReplaceAllString(text, ""))
}

// Colour matches colour codes, the only escape sequences that the cli itself writes in text.
var Colour = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// Tame is like Clean, but keeps colour codes.
func Tame(text string) string {
	var out strings.Builder
	from := 0
	for _, at := range Colour.FindAllStringIndex(text, -1) {
		out.WriteString(Clean(text[from:at[0]]) + text[at[0]:at[1]])
		from = at[1]
	}
	return out.String() + Clean(text[from:])
}

// OneLine is Clean on a single line.
func OneLine(text string) string {
	return strings.Join(strings.Fields(Clean(text)), " ")
}

// Indent puts prefix before every line and ends the last one.
func Indent(text, prefix string) string {
	var b strings.Builder
	for line := range strings.SplitSeq(strings.Trim(text, "\n"), "\n") {
		b.WriteString(prefix + line + "\n")
	}
	return b.String()
}

// Ago formats the time from t to now. It returns "" for the zero time.
func Ago(now, t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return units.Duration(now.Sub(t))
}

// Count returns "1 service", "2 services".
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Fold breaks text between words into lines of at most width runes; 0 never breaks. A longer word stands alone.
func Fold(text string, width int) []string {
	if width <= 0 || utf8.RuneCountInString(text) <= width {
		return []string{text}
	}
	var lines []string
	line := ""
	for _, word := range strings.Fields(text) {
		if line != "" && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width {
			lines, line = append(lines, line), ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return append(lines, line)
}
