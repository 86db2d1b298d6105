package testkit

import (
	"os"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// GeneratedTables matches everything from the first table of a Markdown page to the end of the page.
const GeneratedTables = `(?ms)^\|.*`

// CheckGenerated compares the part of a file that matches pattern with want. If update is set, it replaces that part instead.
func CheckGenerated(t *testing.T, path, pattern, want string, update bool) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	part := regexp.MustCompile(pattern)
	if update {
		text = part.ReplaceAllLiteral(text, []byte(want))
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(string(part.Find(text)), want); diff != "" {
		t.Errorf("%s is out of date: run make generate (-file +generated):\n%s", path, diff)
	}
}
