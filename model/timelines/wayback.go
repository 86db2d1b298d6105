package timelines

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// WayBack describes the rollback that also restores the data which a failed deployment may have changed. The automatic rollback leaves the data
// alone, because it also contains what clients have written since.
type WayBack struct {
	System     string
	Generation uint64   // the generation to roll back to
	Services   []string // services with a snapshot from before the deployment, which the automatic rollback has not restored
}

// WayBackOf returns the rollback that restores the data after a deployment (intent) was rolled back or aborted when its programs could already run.
func WayBackOf(s *state.State, system string, intent uint64) (back WayBack, ok bool) {
	failed, _ := s.Intent(system, intent)
	undoing, _ := s.Intent(system, intent+1)
	target, kept := s.Intent(system, undoing.Target)
	g, _ := s.Generation(system, failed.Last)
	isUndoneDeploy := failed.Kind == state.KindDeploy && undoing.Kind == state.KindAuto
	if !isUndoneDeploy || !kept || !g.Opened {
		return back, false
	}
	target = targetBeforeEarlierAttempts(s, failed, target)
	back = WayBack{System: system, Generation: target.Last}
	snaps, _ := RollbackSnapshots(s, system, target)
	for _, snap := range snaps {
		if !wasMigrationUndone(s, g, snap) {
			back.Services = append(back.Services, snap.Service)
		}
	}
	slices.Sort(back.Services)
	return back, len(snaps) > 0
}

// targetBeforeEarlierAttempts goes back from target for as long as that is the automatic rollback of an attempt to deploy the same programs as failed.
// A pipeline that retries a bad release would otherwise be pointed at data that the first attempt has damaged.
func targetBeforeEarlierAttempts(s *state.State, failed, target state.Intent) state.Intent {
	for target.Kind == state.KindAuto {
		attempt, _ := s.Intent(failed.System, target.Number-1)
		earlier, kept := s.Intent(failed.System, target.Target)
		if !kept || !maps.Equal(attempt.Packages, failed.Packages) {
			break
		}
		target = earlier
	}
	return target
}

// wasMigrationUndone reports whether a failed generation migrated data away from the timeline of snap, and the data is back on that timeline.
func wasMigrationUndone(s *state.State, failed state.Generation, snap state.Snapshot) bool {
	return s.Custody.At(snap.CustodyKey()).NextTimeline() == snap.Timeline && slices.ContainsFunc(failed.Added, func(key string) bool {
		r := s.Specs.At(key)
		return r.CustodyKey() == snap.CustodyKey() && r.Spec.Timeline != snap.Timeline
	})
}

func (b WayBack) String() string {
	return fmt.Sprintf("the new version may have changed the data of %s. To restore the data from before that version, and discard what was written since: isonomia rollback --with-state --to %d --system %s",
		strings.Join(b.Services, ", "), b.Generation, b.System)
}
