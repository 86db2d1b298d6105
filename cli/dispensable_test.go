package cli

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestAdjustmentWaitsOnlyForTheLastLostInstance(t *testing.T) {
	t.Parallel()
	for other, want := range map[string]bool{"web": true, "db": false} {
		s := api.Status{Instances: []api.Instance{{Service: "web", Phase: "lost"}, {Service: other, Phase: "active"}}}
		if over, _ := adjusted(s, 0); over != want {
			t.Errorf("web is lost and %s is active: over is %t", other, over)
		}
	}
}
