package testkit

import (
	"slices"
	"strings"
	"testing"
)

func TestRotated(t *testing.T) {
	all := strings.Split("abcde", "")
	for rotation, want := range map[string]string{"": "abcde", "1": "ab", "2": "cd", "3": "ea", "6": "ab"} {
		t.Setenv(ciRotationEnvVar, rotation)
		if got := strings.Join(Rotated(t, all, 2), ""); got != want {
			t.Errorf("rotation %q has %s, want %s", rotation, got, want)
		}
	}
}

func TestSeed(t *testing.T) {
	for text, want := range map[string]uint64{"": 1, "7": 7} {
		t.Setenv(seedEnv, text)
		if got := Seed(t); got != want {
			t.Errorf("%s=%s gives seed %d, want %d", seedEnv, text, got, want)
		}
	}
	t.Setenv(seedEnv, "random")
	if drawn := []uint64{Seed(t), Seed(t), Seed(t)}; slices.Min(drawn) == slices.Max(drawn) {
		t.Errorf("three random seeds were %v", drawn)
	}
}
