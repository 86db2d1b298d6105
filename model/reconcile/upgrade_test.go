package reconcile_test

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWhomAnUpgradeWaitsFor(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		state, third int // the versions of State and of the third member's binary
		silent       time.Duration
		upgrades     bool
	}{
		"all are new":                        {1, state.StateVersion, 0, true},
		"an old one runs":                    {24, 24, 0, false},
		"an old one is dead":                 {24, 24, reconcile.DownAfter, true},
		"fd2b74a5 runs":                      {25, 25, 0, false},
		"fd2b74a5 is dead":                   {25, 25, time.Hour, false},
		"fd2b74a5 is dead, and nothing runs": {24, 25, time.Hour, true},
		"an old one is dead beside fd2b74a5": {25, 24, time.Hour, true},
	} {
		c := modeltest.NewClusterOfVersion(t, 3, row.state)
		c.Must(state.UpdateNode{ID: "id-n1", StateMax: state.StateVersion}, state.UpdateNode{ID: "id-n2", StateMax: state.StateVersion},
			state.UpdateNode{ID: "id-n3", StateMax: row.third})
		cmds, _ := reconcile.Upgrade(c.S, reconcile.View{Silent: map[string]time.Duration{"id-n3": row.silent}}, modeltest.Epoch)
		if row.third < state.StateVersion && c.Apply(state.Upgrade{Version: state.StateVersion})[0].Code == state.OK {
			t.Errorf("%s: State passes over a member that the command does not name", name)
		}
		if c.Must(cmds...); c.S.IsUpgraded() != row.upgrades {
			t.Errorf("%s: State has version %d", name, c.S.Version)
		}
	}
}
