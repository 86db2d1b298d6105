package cli

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestRemedyIsNotFolded(t *testing.T) {
	t.Parallel()
	cost := &api.FailureCost{Message: "If n1 dies: it is down.", Remedy: &api.Remedy{Message: "Better:", Paste: "x-isonomia: {copies: 2}"}}
	for width, want := range map[int]string{
		0:  "If n1 dies: it is down. Better: x-isonomia: {copies: 2}\n",
		20: "If n1 dies: it is\ndown. Better:\nx-isonomia: {copies: 2}\n",
	} {
		if got := renderNodeFailureImpact(cost, painter{}, width); got != want {
			t.Errorf("at width %d: %q", width, got)
		}
	}
}
