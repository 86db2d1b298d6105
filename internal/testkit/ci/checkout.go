package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	rotationFile     = ".ci/rotation"
	longSuffix       = "_Long"
	partMarkerPrefix = "//ci:"
)

// A checkout is the root directory of the repository.
type checkout string

// readRotationNumber returns the number in .ci/rotation, which selects the tests of this CI run.
func (c checkout) readRotationNumber() (int, error) {
	text, err := os.ReadFile(filepath.Join(string(c), rotationFile))
	if err != nil {
		return 0, err
	}
	rotation, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || rotation < 1 {
		return 0, fmt.Errorf("%s holds %q: write a whole number from 1 up", rotationFile, text)
	}
	return rotation, nil
}

// readLongTests reads the tests from the working tree, including files that are not committed yet.
func (c checkout) readLongTests() ([]longTest, error) {
	files, err := c.runGit("grep", "-lz", "--untracked", "-e", `^func Test.*`+longSuffix+`(`, "-e", "^"+partMarkerPrefix, "--", "*_test.go")
	if err != nil {
		return nil, err
	}
	base := c.commitBeforeRotation()
	var all []longTest
	for file := range strings.SplitSeq(strings.TrimSuffix(files, "\x00"), "\x00") {
		text, err := os.ReadFile(filepath.Join(string(c), file))
		if err != nil {
			return nil, err
		}
		former := string(text)
		if base != "" {
			former, _ = c.runGit("show", base+":"+file) // a new file has no earlier version to compare with
		}
		tests, err := parseLongTests(file, string(text), former)
		if err != nil {
			return nil, err
		}
		all = append(all, tests...)
	}
	return all, nil
}

// commitBeforeRotation returns the parent of the commit that last changed .ci/rotation. It returns "" if the history does not reach that far, and then
// no test counts as changed.
func (c checkout) commitBeforeRotation() string {
	parents, _ := c.runGit("log", "-1", "--format=%P", "--", rotationFile)
	first, _, _ := strings.Cut(strings.TrimSpace(parents), " ")
	return first
}

func (c checkout) runGit(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("git", args...)
	cmd.Dir = string(c)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}

// parseLongTests returns the long tests in the text of a file, and compares each with the file's former text.
func parseLongTests(file, text, former string) ([]longTest, error) {
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, file, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var tests []longTest
	for _, declaration := range parsed.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok || !strings.HasPrefix(function.Name.Name, "Test") {
			continue
		}
		test := longTest{dir: path.Dir(file), name: function.Name.Name, markedParts: partsFromCIDirectives(function.Doc)}
		if err := checkCIDirectives(test); err != nil {
			return nil, fmt.Errorf("%s: %w", positions.Position(function.Pos()), err)
		}
		switch own := text[function.Pos()-parsed.FileStart : function.End()-parsed.FileStart]; {
		case !strings.Contains(former, own):
			test.editKind = testEdited
		case former != text:
			test.editKind = fileEdited
		}
		if strings.HasSuffix(test.name, longSuffix) {
			tests = append(tests, test)
		}
	}
	return tests, nil
}

func partsFromCIDirectives(doc *ast.CommentGroup) (parts []ciPart) {
	if doc == nil {
		return nil
	}
	for _, comment := range doc.List {
		if name, found := strings.CutPrefix(comment.Text, partMarkerPrefix); found {
			parts = append(parts, ciPart(name))
		}
	}
	return parts
}

// checkCIDirectives rejects a //ci: directive that would silently exclude a test from CI.
func checkCIDirectives(test longTest) error {
	for _, p := range test.markedParts {
		if !strings.HasSuffix(test.name, longSuffix) {
			return fmt.Errorf("%s is marked %s%s, so its name must end in %s", test.name, partMarkerPrefix, p, longSuffix)
		}
		if !slices.Contains(partsWithLongTests(), p) {
			return fmt.Errorf("%s is marked %s%s, but the parts are %v", test.name, partMarkerPrefix, p, partsWithLongTests())
		}
	}
	return nil
}
