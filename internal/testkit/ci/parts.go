package main

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
)

// A ciPart is a set of CI checks that can run by itself. The script run, beside this file, defines what a part does besides its long tests.
type ciPart string

const (
	partReadme       ciPart = "readme"   // this part of CI runs make demo and make test
	partLint         ciPart = "lint"     // this part of CI runs make lint
	partCore         ciPart = "core"     // the long tests that every CI run includes
	partChangedTests ciPart = "changed"  // some long tests from files that have changed
	partReleases     ciPart = "releases" // upgrades of live clusters of every release
	partExamples     ciPart = "examples"
	partDist         ciPart = "dist" // this part of CI runs make dist-check

	partContainer ciPart = "container" // this part of CI runs make demo and make test under Docker
)

const (
	// shareCount is the number of test groups (shares) that take turns in CI. Long tests that name no part are hashed into the first hashedShardCount.
	shareCount       = 9
	hashedShardCount = 6

	// maxChangedTests limits how many long tests run because their files changed, so that a wide refactoring does not run every test.
	maxChangedTests = 8
)

func shardPart(number int) ciPart { return ciPart(fmt.Sprintf("share-%d", number)) }

// partsForRotation returns the parts of CI to run for the number in .ci/rotation, which counts from 1.
func partsForRotation(rotation int) []ciPart {
	return []ciPart{partReadme, partLint, partCore, partChangedTests, shardPart((rotation-1)%shareCount + 1)}
}

// allParts returns the CI parts that make ci-full runs. It omits the part for changed tests, because every long test is in another part.
func allParts() []ciPart {
	return slices.Concat([]ciPart{partReadme, partLint}, partsWithLongTests(), []ciPart{partExamples, partDist, partContainer})
}

func partsWithLongTests() []ciPart {
	parts := []ciPart{partCore}
	for number := range shareCount {
		parts = append(parts, shardPart(number+1))
	}
	return append(parts, partReleases)
}

// editKind says how a test has changed since the commit before the number in .ci/rotation was last raised.
type editKind int

const (
	unchanged editKind = iota
	fileEdited
	testEdited // the test's own source differs, or the test is new
)

// A longTest is a test whose name ends in _Long.
type longTest struct {
	dir         string // directory of the test's package, relative to the root of the repository
	name        string
	markedParts []ciPart // the CI parts named by a line such as "//ci:core" above the test
	editKind    editKind
}

// ciParts returns the CI parts that run the test. An unmarked test is assigned by a hash of its name, so it keeps its share when other tests change.
func (t longTest) ciParts() []ciPart {
	if len(t.markedParts) > 0 {
		return t.markedParts
	}
	return []ciPart{shardPart(int(hash(t.name)%hashedShardCount) + 1)}
}

func (t longTest) isInAnyPart(parts []ciPart) bool {
	return slices.ContainsFunc(t.ciParts(), func(p ciPart) bool { return slices.Contains(parts, p) })
}

func hash(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

// selectLongTests returns the long tests of the given CI parts. The part "changed" adds only tests that the other parts lack. It prefers tests that
// were edited themselves, and the rotation number breaks ties.
func selectLongTests(all []longTest, parts []ciPart, rotation int) []longTest {
	var chosen, candidates []longTest
	for _, test := range all {
		switch {
		case test.isInAnyPart(parts):
			chosen = append(chosen, test)
		case test.editKind != unchanged && slices.Contains(parts, partChangedTests):
			candidates = append(candidates, test)
		}
	}
	rank := func(t longTest) uint64 { return hash(fmt.Sprint(t.name, rotation)) }
	slices.SortStableFunc(candidates, func(a, b longTest) int {
		return cmp.Or(cmp.Compare(b.editKind, a.editKind), cmp.Compare(rank(a), rank(b)))
	})
	return append(chosen, candidates[:min(len(candidates), maxChangedTests)]...)
}
