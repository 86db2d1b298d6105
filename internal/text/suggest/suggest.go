// Package suggest finds the name that was probably meant by a mistyped one, for "did you mean" hints.
package suggest

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// longest is the length in bytes of what may be a mistyped name. Comparing longer texts would cost much.
const longest = 256

// Name returns the name that was most likely meant by a mistyped one, or "". Of equally near ones it is the first in
// the alphabet.
func Name(name string, from []string) string {
	if len(name) > longest {
		return ""
	}
	best, bestDistance := "", allowedDistance(name)+1
	folded := fold(name)
	for _, f := range from {
		if d := utf8.RuneCountInString(f) - utf8.RuneCountInString(name); d > bestDistance || -d > bestDistance || f == name {
			continue
		}
		d := Distance(folded, fold(f), bestDistance)
		if d < bestDistance || d == bestDistance && best != "" && f < best {
			best, bestDistance = f, d
		}
	}
	return best
}

// allowedDistance returns with how many slips a name of this length is still recognisable.
func allowedDistance(name string) int {
	switch n := utf8.RuneCountInString(name); {
	case n <= 1:
		return 0
	case n <= 4:
		return 1
	case n <= 7:
		return 2
	}
	return 3
}

// fold removes the differences of capitals and separators: "staff_db" is near "Staff-DB".
func fold(s string) []rune {
	return []rune(strings.ReplaceAll(strings.ToLower(s), "_", "-"))
}

// Distance counts inserted, removed and replaced characters, and neighbours that changed places.
// It stops counting above limit.
func Distance(a, b []rune, limit int) int {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	n := len(b) + 1
	rows := make([]int, 3*n)
	before, last, inst := rows[:n], rows[n:2*n], rows[2*n:]
	for j := range last {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		inst[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			inst[j] = min(inst[j-1]+1, last[j]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				inst[j] = min(inst[j], before[j-2]+1)
			}
		}
		if slices.Min(inst) > limit {
			return limit + 1
		}
		before, last, inst = last, inst, before
	}
	return last[len(b)]
}

// WayOut returns a hint for an unknown name. It suggests a similar name, or else lists the known names. If known is empty, it returns none.
func WayOut(name string, known []string, none string) string {
	if s := Name(name, known); s != "" {
		return fmt.Sprintf("Did you mean %q?", s)
	}
	switch len(known) {
	case 0:
		return none
	case 1:
		return fmt.Sprintf("There is only %q.", known[0])
	}
	return "There are " + Listing(known) + "."
}

// Listing returns up to ten quoted names as an English list, and counts the rest.
func Listing(names []string) string {
	const most = 10
	quoted := make([]string, 0, most)
	for _, n := range names[:min(len(names), most)] {
		quoted = append(quoted, fmt.Sprintf("%q", n))
	}
	if more := len(names) - most; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(quoted, ", "), more)
	}
	if len(quoted) < 2 {
		return strings.Join(quoted, "")
	}
	return strings.Join(quoted[:len(quoted)-1], ", ") + " and " + quoted[len(quoted)-1]
}
