package main

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
)

// A part is a set of checks that can run by itself. The script run, beside this file, knows what a part does besides its
// long tests.
type ciPart string

const (
	readme   ciPart = "readme"   // make demo and make test
	lint     ciPart = "lint"     // make lint
	core     ciPart = "core"     // the long tests of every run
	changed  ciPart = "changed"  // some long tests from files that have changed
	releases ciPart = "releases" // the tests of compatibility, against every release
	examples ciPart = "examples" // the tests of the examples
	dist     ciPart = "dist"     // make dist-check

	container ciPart = "container" // the part readme under Docker
)

const (
	// shareCount is the number of test groups (shares) that take turns in CI. Long tests that name no part are hashed into the first hashedShares.
	shareCount   = 9
	hashedShares = 6

	// maxChangedTests limits the part changed, so that a wide refactoring does not run every test.
	maxChangedTests = 8
)

func share(number int) ciPart { return ciPart(fmt.Sprintf("share-%d", number)) }

// partsOfARun returns what CI runs for the number in .ci/rotation, which counts from 1.
func partsOfARun(rotation int) []ciPart {
	return []ciPart{readme, lint, core, changed, share((rotation-1)%shareCount + 1)}
}

// allParts returns what make ci-full runs. It needs no part changed, because every long test is in one of these.
func allParts() []ciPart {
	return slices.Concat([]ciPart{readme, lint}, partsWithLongTests(), []ciPart{examples, dist, container})
}

func partsWithLongTests() []ciPart {
	parts := []ciPart{core}
	for number := range shareCount {
		parts = append(parts, share(number+1))
	}
	return append(parts, releases)
}

// editKind says how a test has changed since .ci/rotation was last raised.
type editKind int

const (
	unchanged editKind = iota
	fileEdited
	testEdited // its own text differs, or it is new
)

// A longTest is a test whose name ends in _Long.
type longTest struct {
	dir    string // of its package, from the root of the repository
	name   string
	marked []ciPart // by a line such as "//ci:core" above it
	edit   editKind
}

// parts returns the CI parts that run the test. An unmarked test is assigned by a hash of its name, so it keeps its share when other tests change.
func (t longTest) parts() []ciPart {
	if len(t.marked) > 0 {
		return t.marked
	}
	return []ciPart{share(int(hash(t.name)%hashedShares) + 1)}
}

func (t longTest) isIn(parts []ciPart) bool {
	return slices.ContainsFunc(t.parts(), func(p ciPart) bool { return slices.Contains(parts, p) })
}

func hash(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

// selectLongTests returns the long tests of some parts. The part changed adds only tests that the other parts lack. It prefers
// those that were edited themselves, and the number of the rotation decides among equals.
func selectLongTests(all []longTest, parts []ciPart, rotation int) []longTest {
	var chosen, candidates []longTest
	for _, test := range all {
		switch {
		case test.isIn(parts):
			chosen = append(chosen, test)
		case test.edit != unchanged && slices.Contains(parts, changed):
			candidates = append(candidates, test)
		}
	}
	rank := func(t longTest) uint64 { return hash(fmt.Sprint(t.name, rotation)) }
	slices.SortStableFunc(candidates, func(a, b longTest) int {
		return cmp.Or(cmp.Compare(b.edit, a.edit), cmp.Compare(rank(a), rank(b)))
	})
	return append(chosen, candidates[:min(len(candidates), maxChangedTests)]...)
}
