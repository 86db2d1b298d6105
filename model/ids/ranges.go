// Package ids has the ranges from which services get their numbers, and the files in which Dynamic Disnix keeps ranges and numbers.
package ids

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Range is a set of numbers, as pieces that lie apart, in order.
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
	return slices.ContainsFunc(r, func(s Span) bool { return n >= s.Min && n <= s.Max })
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
	for _, s := range r {
		if n < s.Max {
			return max(n+1, s.Min)
		}
	}
	if len(r) == 0 {
		return 0
	}
	return r[0].Min
}

// Overlaps reports whether two ranges share a number.
func (r Range) Overlaps(o Range) bool {
	for _, s := range r {
		if slices.ContainsFunc(o, func(x Span) bool { return s.Min <= x.Max && x.Min <= s.Max }) {
			return true
		}
	}
	return false
}
