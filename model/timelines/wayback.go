package timelines

import (
	"bytes"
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
	Unsaved    []string // services without one, for whose sake the rollback would be refused
	KeptMounts bool     // the automatic rollback has left services with mounts of the failed deployment
}

// MayHaveDamage reports whether any data is still as the failed deployment has left it.
func (b WayBack) MayHaveDamage() bool { return len(b.Services)+len(b.Unsaved) > 0 }

// WayBackOf returns the rollback that restores the data after a deployment (intent) was rolled back or aborted when its programs could already run.
func WayBackOf(s *state.State, system string, intent uint64) (back WayBack, ok bool) {
	s = s.WithPurposes(system)
	failed, _ := s.Intent(system, intent)
	undoing, _ := s.Intent(system, intent+1)
	target, kept := s.Intent(system, undoing.BeforeFailure)
	if undoing.Kind != state.KindAuto || !kept {
		return back, false
	}
	g, _ := s.Generation(system, failed.Last)
	back = WayBack{System: system, Generation: target.Last}
	snaps, lack := RollbackSnapshots(s, system, target)
	for _, snap := range snaps {
		if !wasMigrationUndone(s, g, snap) {
			back.Services = append(back.Services, snap.Service)
		}
	}
	slices.Sort(back.Services)
	back.Unsaved, back.KeptMounts = lack, !maps.EqualFunc(undoing.Source.Files, target.Source.Files, bytes.Equal)
	return back, len(snaps)+len(lack) > 0
}

// wasMigrationUndone reports whether a failed generation migrated data away from the timeline of snap, and the data is back on that timeline.
func wasMigrationUndone(s *state.State, failed state.Generation, snap state.Snapshot) bool {
	return s.Custody.At(snap.CustodyKey()).NextTimeline() == snap.Timeline && slices.ContainsFunc(failed.Added, func(key string) bool {
		r := s.Specs.At(key)
		return r.CustodyKey() == snap.CustodyKey() && r.Spec.Timeline != snap.Timeline
	})
}

// Cause says which data the failed deployment may have changed.
func (b WayBack) Cause() string {
	text := "the new version may have changed the data of " + strings.Join(slices.Concat(b.Services, b.Unsaved), ", ")
	if len(b.Unsaved) > 0 {
		text += ", and " + strings.Join(b.Unsaved, ", ") + " got no snapshot before it"
	}
	return text
}

// Command returns the command that restores that data or, if some has no snapshot, the one that lists what can be restored.
func (b WayBack) Command() string {
	if len(b.Unsaved) > 0 {
		return "isonomia snapshots"
	}
	command := fmt.Sprintf("isonomia rollback --with-state --to %d", b.Generation)
	if b.KeptMounts { // they have nothing from before the deployment that the earlier mounts lack
		command += " --abandon-volumes"
	}
	return command
}

func (b WayBack) String() string {
	if len(b.Unsaved) > 0 {
		return b.Cause() + ". To choose snapshots for isonomia restore: " + b.Command() + " --system " + b.System
	}
	return b.Cause() + ". To restore the data from before that version, and discard what was written since: " + b.Command() + " --system " + b.System
}
