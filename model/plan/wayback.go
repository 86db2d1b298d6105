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
	Services   []string // with a snapshot from before the deploy, which the automatic rollback has not restored
}

// WayBackOf returns the way back from an intent that was rolled back or aborted after its programs could start.
func WayBackOf(s *state.State, system string, intent uint64) (back WayBack, ok bool) {
	failed, _ := s.Intent(system, intent)
	undoing, _ := s.Intent(system, intent+1)
	target, kept := s.Intent(system, undoing.Target)
	g, _ := s.Generation(system, failed.Last)
	isUndoneDeploy := failed.Kind == state.KindDeploy && undoing.Kind == state.KindAuto
	if !isUndoneDeploy || !kept || !g.Opened {
		return back, false
	}
	back = WayBack{System: system, Generation: target.Last}
	snaps, _ := snapshotsAt(s, system, target)
	for _, snap := range snaps {
		precedesDeploy := snap.Before > target.Last || snap.Of == target.Last // one that was taken at a stop has no Before
		if precedesDeploy && !migrationUndone(s, g, snap) {
			back.Services = append(back.Services, snap.Service)
		}
		ok = ok || precedesDeploy
	}
	slices.Sort(back.Services)
	return back, ok
}

// migrationUndone reports whether a generation took data off the timeline of snap, and they have returned to it.
func migrationUndone(s *state.State, failed state.Generation, snap state.Snapshot) bool {
	return s.Custody.At(snap.CustodyKey()).NextTimeline() == snap.Timeline && slices.ContainsFunc(failed.Added, func(key string) bool {
		r := s.Specs.At(key)
		return r.CustodyKey() == snap.CustodyKey() && r.Spec.Timeline != snap.Timeline
	})
}

func (b WayBack) String() string {
	return fmt.Sprintf("the new version may have changed the data of %s. To restore the data from before that version, and discard what was written since: isonomia rollback --with-state --to %d --system %s",
		strings.Join(b.Services, ", "), b.Generation, b.System)
}
