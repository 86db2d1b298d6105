package eval

import (
	"slices"
	"strings"
	"testing"

	"github.com/zclconf/go-cty/cty"
)

func TestStoredModelMayHaveACostlierExpression(t *testing.T) {
	t.Parallel()
	const each = 100_000 // steps
	text := cty.StringVal(strings.Repeat("x", each*stringBytesPerStep))
	for _, c := range []struct {
		steps           int
		stored, refused bool
	}{{2 * maxSteps, false, true}, {2 * maxSteps, true, false}, {2 * maxStepsForDeployedModel, true, true}} {
		b := Budget{Unlimited: c.stored}
		if err := b.SpendOn(cty.ListVal(slices.Repeat([]cty.Value{text}, c.steps/each))); (err != nil) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
