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
type part string

const (
	readme   part = "readme"   // make demo and make test
	lint     part = "lint"     // make lint
	core     part = "core"     // the long tests of every run
	changed  part = "changed"  // some long tests from files that have changed
	releases part = "releases" // the tests of compatibility, against every release
	examples part = "examples" // the tests of the examples
	dist     part = "dist"     // make dist-check

	container part = "container" // the part readme under Docker
)

const (
	// shares is the number of parts that take turns in CI. The first hashedShares divide all long tests that name no part.
	shares       = 9
	hashedShares = 6

	// mostChanged limits the part changed, so that a wide refactoring does not run every test.
	mostChanged = 8
)

func share(number int) part { return part(fmt.Sprintf("share-%d", number)) }

// partsOfARun returns what CI runs for the number in .ci/rotation, which counts from 1.
func partsOfARun(rotation int) []part {
	return []part{readme, lint, core, changed, share((rotation-1)%shares + 1)}
}

// allParts returns what make ci-full runs. It needs no part changed, because every long test is in one of these.
func allParts() []part {
	return slices.Concat([]part{readme, lint}, partsWithLongTests(), []part{examples, dist, container})
}

// partsWithLongTests returns the parts that a test may name.
func partsWithLongTests() []part {
	parts := []part{core}
	for number := range shares {
		parts = append(parts, share(number+1))
	}
	return append(parts, releases)
}

// An edit says how a test differs from the commit before the committed number last changed.
type edit int

const (
	unchanged edit = iota
	fileEdited
	testEdited // its own text differs, or it is new
)

// A longTest is a test whose name ends in _Long.
type longTest struct {
	dir    string // of its package, from the root of the repository
	name   string
	marked []part // by a line such as "//ci:core" above it
	edit   edit
}

// parts hashes only the name, so that a test keeps its share when it moves, and when other tests come or go.
func (t longTest) parts() []part {
	if len(t.marked) > 0 {
		return t.marked
	}
	return []part{share(int(hash(t.name)%hashedShares) + 1)}
}

func (t longTest) isIn(parts []part) bool {
	return slices.ContainsFunc(t.parts(), func(p part) bool { return slices.Contains(parts, p) })
}

func hash(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

// choose returns the long tests of some parts. The part changed adds only tests that the other parts lack. It prefers
// those that were edited themselves, and the number of the rotation decides among equals.
func choose(all []longTest, parts []part, rotation int) []longTest {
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
	return append(chosen, candidates[:min(len(candidates), mostChanged)]...)
}
