package testkit

import (
	"cmp"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

const seedEnv = "ISONOMIA_TEST_SEED"

// Seed returns the random seed for a test: 1, so that each CI run draws the same cases. $ISONOMIA_TEST_SEED chooses another number, or with "random",
// as in stress runs, a new one for each call. Seed logs how to repeat the run.
func Seed(t testing.TB) uint64 {
	t.Helper()
	text := cmp.Or(os.Getenv(seedEnv), "1")
	seed, err := strconv.ParseUint(text, 10, 64)
	if text == "random" {
		seed = uint64(rand.Uint32())
	} else if err != nil {
		t.Fatalf("%s=%s: want a number, or random", seedEnv, text)
	}
	t.Logf("%s=%d", seedEnv, seed)
	return seed
}
