package plan

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// minorBackupsFor is how long backups may share the State of an earlier one.
const minorBackupsFor = time.Hour

// MayBeMinor reports whether a backup of these snapshots may share a State that was saved at some time, provided that
// WithoutChains shows no difference.
func MayBeMinor(r state.Remote, snaps []state.Snapshot, saved, now time.Time) bool {
	sound := r.Damage.Cause == "" && r.Tasks[state.TaskBackup].Failure.Cause == ""
	return sound && slices.ContainsFunc(snaps, state.Snapshot.IsChain) && !passed(minorBackupsFor, saved, now)
}

// WithoutChains returns s without all that changes when WAL is archived and backed up. Recoveries and drills need none of it:
// they take the snapshots from the backup's record. The result is only good for comparing.
func WithoutChains(s *state.State) *state.State {
	rest := *s
	rest.Index, rest.Counters, rest.Offsite = 0, state.Table[int]{}, state.Table[state.OffsiteCopy]{}
	for key, snap := range s.Snapshots.Refs("") {
		if snap.IsChain() && !snap.Bad() {
			rest.Snapshots = rest.Snapshots.Delete(key)
		}
	}
	for name, r := range s.Remotes.Refs("") {
		rest.Remotes = rest.Remotes.Set(name, state.Remote{RemoteConfig: r.RemoteConfig})
	}
	return &rest
}
