package testkit

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Seed returns $ISONOMIA_TEST_SEED, or else a random seed. It logs how to repeat the run.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("ISONOMIA_TEST_SEED"), fmt.Sprint(rand.Uint32())), 10, 64)
	if err != nil {
		t.Fatalf("ISONOMIA_TEST_SEED: %v", err)
	}
	t.Logf("ISONOMIA_TEST_SEED=%d", seed)
	return seed
}
