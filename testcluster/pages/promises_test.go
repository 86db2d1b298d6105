package pages

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var (
	testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	codeBlock    = regexp.MustCompile("(?ms)^(<!-- not run: [^\n]*\n)?```.*?^```$")
	promiseNote  = regexp.MustCompile(`\n<!-- (?:no promise|tests: (.+)) -->$`)
)

// TestSecurityPromisesHaveTests requires that each paragraph, list and table of the security page ends with a comment, which
// names the tests of its promises or says that it makes none.
func TestSecurityPromisesHaveTests(t *testing.T) {
	t.Parallel()
	const page = "docs/reference/SECURITY.md"
	text, err := os.ReadFile("../../" + page)
	testkit.Check(t, err)
	tests := testNames(t)
	for block := range strings.SplitSeq(codeBlock.ReplaceAllString(string(text), ""), "\n\n") {
		block = strings.TrimSpace(heading.ReplaceAllString(block, ""))
		if block == "" {
			continue
		}
		note := promiseNote.FindStringSubmatch(block)
		if note == nil {
			t.Errorf("%s: end the block %.60q with a line <!-- tests: TestA TestB --> or <!-- no promise -->", page, block)
			continue
		}
		for name := range strings.FieldsSeq(note[1]) {
			if !tests[name] {
				t.Errorf("%s: the block %.60q names %s, which does not exist: name the test that now checks its promise", page, block, name)
			}
		}
	}
}

// testNames returns the name of each test, both alone and as DIRECTORY.NAME for names that several packages use.
func testNames(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	for _, file := range testkit.SourceFiles(t, "../..", "_test.go") {
		text, err := os.ReadFile(file)
		testkit.Check(t, err)
		for _, m := range testFunction.FindAllStringSubmatch(string(text), -1) {
			names[m[1]] = true
			names[filepath.Base(filepath.Dir(file))+"."+m[1]] = true
		}
	}
	return names
}
