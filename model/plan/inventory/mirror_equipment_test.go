package inventory_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRefusedMirrorSaysWhatNodesLack(t *testing.T) {
	t.Parallel()
	const others = "process,sqlite-database"
	model := modeltest.Mirrored("mirror = true")
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Announce(state.AttrModules, others, "n1", "n2", "n3")
	c.Announce(inventory.AttrNoMirror, "install linux-modules-extra", "n3")
	for _, next := range []string{"n1", "n2"} {
		_, diags := c.Compose(model)
		var said string
		for _, d := range diags {
			said += fmt.Sprintf("%#v\n", d)
		}
		for _, want := range []string{"n2", "drbd-utils and xfsprogs", "n3", "linux-modules-extra"} {
			if !strings.Contains(said, want) {
				t.Errorf("before %s is equipped, the refusal lacks %q: %s", next, want, said)
			}
		}
		c.Announce(state.AttrModules, "mirror,"+others, next)
	}
	c.MustCompose(model)
}
