// Package soak scales a test's work: little in CI, and much in the soak (the long stress run). A test that uses it names its part of the soak on the
// line above its declaration, as in "//soak:kills". The script run, beside this file, finds tests by that line.
package soak

import (
	"iter"
	"os"
	"strconv"
	"testing"
	"time"
)

const (
	depthEnv  = "ISONOMIA_SOAK" // empty for a normal run, "quick" for the quick soak (stress run), or anything else for the full soak
	roundsEnv = "ISONOMIA_SOAK_ROUNDS"
	lengthEnv = "ISONOMIA_SOAK_FOR"

	// lastRoundReserve is the time before the test's deadline that is reserved for the longest round and the checks after it.
	lastRoundReserve = 7 * time.Minute
)

// Pick returns the value for CI, for make soak-quick or for make soak.
func Pick[T any](usual, quick, full T) T {
	switch os.Getenv(depthEnv) {
	case "":
		return usual
	case "quick":
		return quick
	}
	return full
}

// On reports whether the tests run as a soak (a long stress run), quick or full.
func On() bool { return Pick(false, true, true) }

// Only skips a test outside the soak (the long stress run). It is for tests that judge timing, or that are too long for CI.
func Only(t testing.TB) {
	t.Helper()
	if !On() {
		t.Skip("runs in the soak")
	}
}

// Count picks a number of rounds, seeds or crash points for CI, the quick soak or the full soak. ISONOMIA_SOAK_ROUNDS overrides it.
func Count(t testing.TB, usual, quick, full int) int {
	t.Helper()
	return envOverride(t, roundsEnv, strconv.Atoi, Pick(usual, quick, full))
}

// Length picks a duration for CI, the quick soak or the full soak. ISONOMIA_SOAK_FOR overrides it.
func Length(t testing.TB, usual, quick, full time.Duration) time.Duration {
	t.Helper()
	return envOverride(t, lengthEnv, time.ParseDuration, Pick(usual, quick, full))
}

func envOverride[T int | time.Duration](t testing.TB, name string, parse func(string) (T, error), otherwise T) T {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	value, err := parse(text)
	if err != nil || value <= 0 {
		t.Fatalf("%s=%s: want a positive value such as %v", name, text, otherwise)
	}
	return value
}

// Late reports whether the full soak run is too near its timeout to begin another round. A slow machine thus runs fewer rounds.
func Late(t *testing.T) bool {
	deadline, limited := t.Deadline()
	return Pick(false, false, limited) && time.Until(deadline) < lastRoundReserve
}

// SkipIfLate skips a round that is a parallel subtest if Late reports true. Call it after t.Parallel.
func SkipIfLate(t *testing.T) {
	t.Helper()
	if Late(t) {
		t.Skip("the time of this part of the soak is up")
	}
}

// Rounds yields round numbers from 0 up to Count, and stops early near the soak's timeout. It always yields the rounds of a normal run.
func Rounds(t *testing.T, usual, quick, full int) iter.Seq[int] {
	t.Helper()
	rounds := Count(t, usual, quick, full)
	return func(yield func(int) bool) {
		for round := range rounds {
			if round >= usual && Late(t) {
				t.Logf("the time is up after %d of %d rounds", round, rounds)
				return
			}
			if !yield(round) {
				return
			}
		}
	}
}
