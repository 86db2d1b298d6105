package compat

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// A deliberateBreak is a line of testdata/breaks.
type deliberateBreak struct {
	promises *regexp.Regexp // that the tests of this package no longer find
	words    string         // by which the changelog names the break
}

type deliberateBreaks []deliberateBreak

func announcedBreaks(t *testing.T) (all deliberateBreaks) {
	t.Helper()
	for _, line := range linesOf(t, "testdata/breaks") {
		words, pattern, found := strings.Cut(line, " <= ")
		promises, err := regexp.Compile(pattern)
		if !found || err != nil {
			t.Fatalf("%q is not of the form WORDS <= PATTERN: %v", line, err)
		}
		all = append(all, deliberateBreak{promises, strings.TrimSpace(words)})
	}
	return all
}

func (all deliberateBreaks) cover(promise string) bool {
	return slices.ContainsFunc(all, func(b deliberateBreak) bool { return b.promises.MatchString(promise) })
}

// unannounced returns those of the broken promises that testdata/breaks does not list.
func unannounced(t *testing.T, broken []string) []string {
	t.Helper()
	return slices.DeleteFunc(broken, announcedBreaks(t).cover)
}

// linesOf returns the lines of a file, without comments and empty lines.
func linesOf(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	testkit.Check(t, err)
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

func TestChangelogNamesEachBreak(t *testing.T) {
	t.Parallel()
	changelog, err := os.ReadFile(filepath.Join(present, "CHANGELOG.md"))
	testkit.Check(t, err)
	_, sections, _ := strings.Cut(string(changelog), "\n## ")
	newest, _, _ := strings.Cut(sections, "\n## ")
	for _, b := range announcedBreaks(t) {
		if !strings.Contains(newest, b.words) {
			t.Errorf("the newest section of the changelog does not mention %s", b.words)
		}
	}
}
