package testkit

import (
	"os"
	"strconv"
	"testing"
)

// ciRotationEnvVar names the environment variable with the number from .ci/rotation, which selects the test cases to run. Only make ci sets it.
const ciRotationEnvVar = "ISONOMIA_TEST_ROTATION"

// Rotated returns all cases of a test. Under make ci it returns only count cases, and moves on to the next cases whenever the number in .ci/rotation
// is raised.
func Rotated[T any](t testing.TB, all []T, count int) []T {
	t.Helper()
	text := os.Getenv(ciRotationEnvVar)
	if text == "" || len(all) <= count {
		return all
	}
	rotation, err := strconv.Atoi(text)
	if err != nil || rotation < 1 {
		t.Fatalf("%s=%s: want a whole number from 1 up", ciRotationEnvVar, text)
	}
	due := make([]T, count)
	for i := range due {
		due[i] = all[((rotation-1)*count+i)%len(all)]
	}
	return due
}
