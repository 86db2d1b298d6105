// Package screen measures the width of text on a terminal, and sanitizes untrusted text for display.
package screen

import (
	"strings"
	"unicode"
)

// Characters splits a line into its visible characters, made safe for a terminal. A combining mark belongs to the
// letter before it, a tab is one space, a control character becomes a box.
func Characters(line string) []string {
	var out []string
	joined := false
	for _, r := range line {
		mark := unicode.In(r, unicode.Mn, unicode.Me, unicode.Mc) || r == '\u200d'
		if len(out) > 0 && (mark || joined) {
			out[len(out)-1] += string(r)
		} else {
			out = append(out, visible(r))
		}
		joined = r == '\u200d'
	}
	return out
}

// Columns returns how many columns of a terminal the characters take.
func Columns(cells []string) int {
	n := 0
	for _, c := range cells {
		if c == "..." {
			n += 2
		}
		for _, r := range c {
			if n++; wide(r) {
				n++
			}
			break
		}
	}
	return n
}

// wide reports whether a terminal gives two columns to the rune: the usual blocks of East Asian and pictorial writing.
func wide(r rune) bool {
	return r >= 0x1100 && r <= 0x115f || r >= 0x2e80 && r <= 0xa4cf || r >= 0xac00 && r <= 0xd7a3 ||
		r >= 0xf900 && r <= 0xfaff || r >= 0xfe30 && r <= 0xfe6f || r >= 0xff00 && r <= 0xff60 ||
		r >= 0xffe0 && r <= 0xffe6 || r >= 0x1f300 && r <= 0x1faff || r >= 0x20000 && r <= 0x3fffd
}

func visible(r rune) string {
	switch {
	case r == '\t':
		return " "
	case unicode.IsControl(r) || unicode.Is(unicode.Cf, r) || r == '\u2028' || r == '\u2029':
		return "\u25a1"
	}
	return string(r)
}

// Printable makes a quotation from a model safe for a terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '\n' {
			return ' '
		}
		return []rune(visible(r))[0]
	}, s)
}
