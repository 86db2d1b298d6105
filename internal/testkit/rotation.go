package testkit

import (
	"os"
	"strconv"
	"testing"
)

// rotationEnv holds the number of .ci/rotation. Only make ci sets it.
const rotationEnv = "ISONOMIA_TEST_ROTATION"

// Rotated returns all cases of a test. In make ci it returns only count of them, and the following ones once the number
// in .ci/rotation has been raised.
func Rotated[T any](t testing.TB, all []T, count int) []T {
	t.Helper()
	text := os.Getenv(rotationEnv)
	if text == "" || len(all) <= count {
		return all
	}
	rotation, err := strconv.Atoi(text)
	if err != nil || rotation < 1 {
		t.Fatalf("%s=%s: want a whole number from 1 up", rotationEnv, text)
	}
	due := make([]T, count)
	for i := range due {
		due[i] = all[((rotation-1)*count+i)%len(all)]
	}
	return due
}
