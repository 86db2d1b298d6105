package keeper

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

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
