package keeper

import (
	"strings"
	"testing"
)

func TestContainerWithSecretsDumpsNoCore(t *testing.T) {
	t.Parallel()
	s := Spec{User: &User{}, Container: &Container{}}
	s.Launch.Container.Ulimits = "core -1 -1"
	for noCore, want := range map[bool]string{true: "core 1 1", false: "core -1 -1"} {
		s.Limits.NoCore = noCore
		if counts, _, _ := strings.Cut(s.containerConfig().Options.Ulimits, "\n"); counts != want {
			t.Errorf("%q, want %q", counts, want)
		}
	}
}
