package keeper

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/confine"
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

// An earlier keeper ignores the fields that it does not know, but refuses an operation that it does not know.
func TestLastingLayerNeedsAKeeperThatKnowsIt(t *testing.T) {
	t.Parallel()
	for layer, want := range map[string]string{"": opStartIn, "/layers/web": opStartAccess} {
		spec := Spec{Root: &confine.Root{Layer: layer}}
		if got := spec.op(opStart, opStartIn, opStartNix, opStartContainer, opStartAccess); got != want {
			t.Errorf("the layer %q is started with %s, not with %s", layer, got, want)
		}
	}
}
