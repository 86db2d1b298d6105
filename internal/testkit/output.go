package testkit

import (
	"regexp"
	"strings"
)

// varyingOutputPattern matches what differs between two runs of a command: hashes, and numbers with their units.
var varyingOutputPattern = regexp.MustCompile(`\b[0-9a-f]{12}\b|\d+( ?[kMG]?B\b|ms\b|[smhd]\b)?([.:]\d+( ?[kMG]?B\b|m?s\b)?)*`)

// MissingOutput returns the first line of a manual's example that a command has not printed, or "" if it has printed all
// of them in that order. Spacing, numbers and hashes may differ, and "..." at the end of a line stands for any text.
func MissingOutput(example, printed string) string {
	normal := func(line string) string {
		return strings.Join(strings.Fields(varyingOutputPattern.ReplaceAllString(line, "0")), " ")
	}
	rest := strings.FieldsFunc(printed, func(r rune) bool { return r == '\n' || r == '\r' })
	for line := range strings.Lines(example) {
		want, isPrefix := strings.CutSuffix(normal(line), "...")
		want = strings.TrimSpace(want)
		for found := want == ""; !found; rest = rest[1:] {
			if len(rest) == 0 {
				return strings.TrimSpace(line)
			}
			got := normal(rest[0])
			found = got == want || isPrefix && strings.HasPrefix(got, want)
		}
	}
	return ""
}
