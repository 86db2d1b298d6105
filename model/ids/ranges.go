// Package ids defines the ranges from which services get ports and other ids. It also reads and writes the id files of Dynamic Disnix.
package ids

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Range is a set of numbers, as sorted, disjoint spans.
type Range []Span

// Span is a piece of a range, both ends included.
type Span struct{ Min, Max int }

func (s Span) String() string {
	if s.Min == s.Max {
		return strconv.Itoa(s.Min)
	}
	return fmt.Sprintf("%d-%d", s.Min, s.Max)
}

func (r Range) String() string {
	texts := make([]string, len(r))
	for i, s := range r {
		texts[i] = s.String()
	}
	return strings.Join(texts, ", ")
}

// Contains reports whether n lies in the range.
func (r Range) Contains(n int) bool {
	rest := r.from(n)
	return len(rest) > 0 && rest[0].Min <= n
}

// from returns the spans that end at n or later.
func (r Range) from(n int) Range {
	i, _ := slices.BinarySearchFunc(r, n, func(s Span, n int) int { return s.Max - n })
	return r[i:]
}

// Size returns how many numbers the range has.
func (r Range) Size() (n int) {
	for _, s := range r {
		n += s.Max - s.Min + 1
	}
	return n
}

// After returns the number of the range that follows n. After the last comes the first.
func (r Range) After(n int) int {
	if rest := r.from(n + 1); len(rest) > 0 {
		return max(n+1, rest[0].Min)
	}
	if len(r) == 0 {
		return 0
	}
	return r[0].Min
}

// Overlaps reports whether two ranges share a number.
func (r Range) Overlaps(o Range) bool {
	for _, s := range r {
		if rest := o.from(s.Min); len(rest) > 0 && rest[0].Min <= s.Max {
			return true
		}
	}
	return false
}

// Parse reads a range such as "80, 443, 3000-3999". For invalid text it returns a nil range, the problem and a hint.
func Parse(text string, highest int) (r Range, problem, hint string) {
	for piece := range strings.SplitSeq(text, ",") {
		from, to, found := strings.Cut(piece, "-")
		if !found {
			to = from
		}
		lowest, err1 := strconv.ParseUint(strings.TrimSpace(from), 10, 31)
		most, err2 := strconv.ParseUint(strings.TrimSpace(to), 10, 31)
		next := Span{Min: int(lowest), Max: int(most)}
		switch {
		case err1 != nil || err2 != nil:
			return nil, fmt.Sprintf("%q is not a range", text), `Write single numbers or ranges, separated by commas: "80, 8000-8999".`
		case next.Min > next.Max:
			return nil, fmt.Sprintf("the range %q ends before it begins", text), fmt.Sprintf(`Write the lower number first: "%d-%d".`, next.Max, next.Min)
		case next.Min < 1 || next.Max > highest:
			return nil, fmt.Sprintf("the range %q is out of bounds", text), fmt.Sprintf("Use numbers between 1 and %d.", highest)
		}
		r = append(r, next)
	}
	slices.SortFunc(r, func(a, b Span) int { return a.Min - b.Min })
	for i := 1; i < len(r); i++ {
		if r[i].Min <= r[i-1].Max {
			return nil, fmt.Sprintf("the range %q contains %v twice", text, r[i]), "Write each number once."
		}
	}
	return r, "", ""
}
