package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// WayBack is the rollback that undoes what a failed deploy may have done to data. The automatic one leaves them alone,
// because they also have what clients have written since.
type WayBack struct {
	System     string
	Generation uint64   // to go back to
	Services   []string // with a snapshot from before the deploy
}

// WayBackOf returns the way back from an intent that was rolled back or aborted after its programs could start.
func WayBackOf(s *state.State, system string, intent uint64) (back WayBack, ok bool) {
	failed, _ := s.Intent(system, intent)
	undoing, _ := s.Intent(system, intent+1)
	target, kept := s.Intent(system, undoing.Target)
	if g, _ := s.Generation(system, failed.Last); failed.Kind != state.KindDeploy || undoing.Kind != state.KindAuto || !kept || !g.Opened {
		return back, false
	}
	back = WayBack{System: system, Generation: target.Last}
	snaps, _ := snapshotsAt(s, system, target)
	for _, snap := range snaps {
		if snap.Before > target.Last || snap.Of == target.Last { // one that was taken at a stop has no Before
			back.Services = append(back.Services, snap.Service)
		}
	}
	slices.Sort(back.Services)
	return back, len(back.Services) > 0
}

func (b WayBack) String() string {
	return fmt.Sprintf("the new version may have changed the data of %s. To get them back as they were before it: isonomia rollback --with-state --to %d --system %s",
		strings.Join(b.Services, ", "), b.Generation, b.System)
}
