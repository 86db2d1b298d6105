package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const thisRepository checkout = "../../.."

func names(tests []longTest) (all []string) {
	for _, test := range tests {
		all = append(all, test.name)
	}
	return all
}

// Only the tests of older releases may wait for make ci-full.
func TestARoundOfSharesRunsEveryLongTest(t *testing.T) {
	testkit.NeedPrograms(t, "git")
	all, err := thisRepository.readLongTests()
	if err != nil || len(all) < 200 {
		t.Fatalf("%d long tests: %v", len(all), err)
	}
	const first = 5
	for _, test := range all {
		runs := 0
		for rotation := first; rotation < first+shareCount; rotation++ {
			if test.isInAnyPart(partsForRotation(rotation)) {
				runs++
			}
		}
		want := 1
		if test.isInAnyPart([]ciPart{partCore}) {
			want = shareCount
		} else if slices.Equal(test.markedParts, []ciPart{partReleases}) {
			want = 0
		}
		if runs != want || !test.isInAnyPart(allParts()) {
			t.Errorf("%s is in %v, and in %d of %d runs; want %d", test.name, test.ciParts(), runs, shareCount, want)
		}
	}
}

// A part that the script does not know would pass without running anything.
func TestEveryPartRunsSomething(t *testing.T) {
	testkit.NeedPrograms(t, "git")
	all, err := thisRepository.readLongTests()
	testkit.Check(t, err)
	script, err := os.ReadFile("run")
	testkit.Check(t, err)
	for _, p := range allParts() {
		if len(selectLongTests(all, []ciPart{p}, 1)) == 0 && !strings.Contains(string(script), "has "+string(p)) {
			t.Errorf("part %s has no long test, and no step in the script run", p)
		}
	}
}

func TestChangedTestsAreLimited(t *testing.T) {
	all := []longTest{{name: "TestCore_Long", markedParts: []ciPart{partCore}, editKind: testEdited}, {name: "TestUntouched_Long"}}
	for i := range 3 * maxChangedTests {
		all = append(all, longTest{name: fmt.Sprintf("TestNeighbour%d_Long", i), editKind: fileEdited})
	}
	all = append(all, longTest{name: "TestEdited_Long", editKind: testEdited})

	got := names(selectLongTests(all, []ciPart{partCore, partChangedTests}, 1))
	if len(got) != 1+maxChangedTests || got[0] != "TestCore_Long" || got[1] != "TestEdited_Long" || slices.Contains(got, "TestUntouched_Long") {
		t.Errorf("core and changed have %v", got)
	}
	if next := names(selectLongTests(all, []ciPart{partCore, partChangedTests}, 2)); slices.Equal(next, got) {
		t.Errorf("the next rotation has the same neighbours: %v", next)
	}
	if got := names(selectLongTests(all, []ciPart{partCore}, 1)); len(got) != 1 {
		t.Errorf("the core alone has %v", got)
	}
}

func TestWrongMarksAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"//ci:kore\nfunc TestA_Long(t *testing.T) {}":     "a_test.go:3:1: TestA_Long is marked //ci:kore, but the parts are",
		"//ci:share-10\nfunc TestA_Long(t *testing.T) {}": "is marked //ci:share-10",
		"//ci:lint\nfunc TestA_Long(t *testing.T) {}":     "is marked //ci:lint",
		"//ci:core\nfunc TestA(t *testing.T) {}":          "must end in _Long",
	} {
		if _, err := parseLongTests("a_test.go", "package a\n"+text, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestChangesCountSinceTheRotation(t *testing.T) {
	testkit.NeedPrograms(t, "git")
	dir := t.TempDir()
	shell := func(script string) {
		t.Helper()
		const tools = `commit() { git add . && git -c user.name=test -c user.email=test@example.org commit -qm change; }
tests() { file=$1; shift; { echo 'package a'; printf 'func Test%s\n' "$@"; } >a/${file}_test.go; }
`
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", tools+script)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	expect := func(want string, args ...string) {
		t.Helper()
		var out strings.Builder
		if err := runCommand(&out, checkout(dir), args); err != nil {
			out.WriteString(err.Error())
		}
		if out.String() != want {
			t.Errorf("ci %v prints %q, want %q", args, &out, want)
		}
	}
	shell(`git init -q; mkdir .ci a; echo 9 >.ci/rotation; tests x 'A_Long() {}' 'B_Long() {}'; tests y 'C_Long() {}'; commit`)
	expect("", "tests", "changed") // the first commit has no parent, like the oldest one of a shallow clone
	expect("readme lint core changed share-9\n", "due")

	shell(`tests y 'C_Long() { before() }'; commit
echo 10 >.ci/rotation; tests x 'A_Long() {}' 'B_Long() { with() }'; commit
echo later >README; commit`)
	expect("./a TestB_Long changed\n./a TestA_Long changed\n", "tests", "changed")
	expect("readme lint core changed share-1\n", "due")

	testkit.Check(t, os.WriteFile(filepath.Join(dir, rotationFile), []byte("next\n"), 0o644))
	expect(`.ci/rotation holds "next\n": write a whole number from 1 up`, "due")
}
