package snapshots

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxSharedStateAge is how long new backups may reuse the cluster State that an earlier backup saved.
const maxSharedStateAge = time.Hour

// MayBeMinor reports whether a backup of these snapshots may reuse the cluster State that was saved at the time saved. The caller must also check
// that WithoutChains shows no difference.
func MayBeMinor(r state.Remote, snaps []state.Snapshot, saved, now time.Time) bool {
	sound := r.Damage.Cause == "" && r.Tasks[state.TaskBackup].Failure.Cause == ""
	return sound && slices.ContainsFunc(snaps, state.Snapshot.IsChain) && !hasElapsed(maxSharedStateAge, saved, now)
}

// WithoutChains returns s without the fields that change when PostgreSQL's write-ahead log (WAL) is archived and backed up. Recoveries and drills do
// not need them, because they read the snapshots from the backup's record. Use the result only for comparisons.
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
