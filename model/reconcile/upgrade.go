package reconcile

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Upgrade returns the command that raises State to this binary's version, if it is due. Otherwise it returns when to ask again if nothing changes.
// It waits for every member that is heard, because one that still runs an old release could not follow.
func Upgrade(s *state.State, v View, now time.Time) (cmds []state.Command, wake time.Time) {
	if s.Cluster.ID == "" || s.IsUpgraded() {
		return nil, time.Time{}
	}
	upgrade := state.Upgrade{Version: state.StateVersion}
	for _, n := range s.NodesToUpgrade() {
		if !s.MayUpgradeWithout(n, upgrade.Version) {
			return nil, time.Time{}
		}
		if left := v.DownAfter(n.ID) - v.Silent[n.ID]; left > 0 {
			return nil, now.Add(left)
		}
		upgrade.Without = append(upgrade.Without, n.ID)
	}
	return []state.Command{upgrade}, time.Time{}
}

// UpgradeDue reports whether all members know this binary's version of State, and State does not have it yet.
func UpgradeDue(s *state.State) bool { return !s.IsUpgraded() && len(s.NodesToUpgrade()) == 0 }
