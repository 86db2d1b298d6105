package snapshots

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// OwedCopy is a placeholder ID in State.Offsite that names no snapshot, and only keeps undeployed data in future backups. OffsiteCopies and
// UsableCopy hide such rows.
const OwedCopy = "owed"

// OffsiteCopies returns the newest copy of each component in the backups on a remote, by component.
func OffsiteCopies(s *state.State, remote string) map[string]state.OffsiteCopy {
	copies, prefix := map[string]state.OffsiteCopy{}, state.OffsiteKey(remote, "")
	for key, have := range s.Offsite.Prefix(prefix) {
		if have.ID != OwedCopy {
			copies[strings.TrimPrefix(key, prefix)] = have
		}
	}
	return copies
}

// NoCopy returns the record that state.RecordTask stores when a remote has lost its copy of a component, and must get a new one.
func NoCopy(s *state.State, component string) state.OffsiteCopy {
	if s.PolicyOf(component).Managed {
		return state.OffsiteCopy{}
	}
	return state.OffsiteCopy{ID: OwedCopy}
}

// BackedUpOn returns the name of a remote whose newest backup contains the snapshot, or "" if there is none.
func BackedUpOn(s *state.State, snap state.Snapshot) string {
	for name := range s.Remotes.Refs("") {
		have, ok := s.Offsite.Get(state.OffsiteKey(name, snap.CustodyKey()))
		isVerifiedCopy := have.Verified != 0 && have.Verified == snap.Generation
		if ok && have.ID == snap.ID || isVerifiedCopy {
			return name
		}
	}
	return ""
}

// PrunedBackups returns the backups to delete: the expired ones and, if damaged is set, the broken ones that hold no last copy of any data.
func PrunedBackups(all []StoredBackup, kept map[string]KeepReason, damaged bool) []StoredBackup {
	return slices.DeleteFunc(slices.Clone(all), func(b StoredBackup) bool {
		unwanted := damaged && b.Broken && !kept[b.ID].Irreplaceable()
		return kept[b.ID] != "" && !unwanted
	})
}

// ExpiringBackups returns the backups that expire only because a remote's settings change.
func ExpiringBackups(s *state.State, before, after state.Remote, all []StoredBackup) []StoredBackup {
	if !before.Writable() && before.ReadOnly != state.ReadOnlyRecovered { // the writer's retention is unknown, so assume that it keeps everything
		before.Keep = math.MaxInt64
	}
	keptBefore, keptAfter := RetainBackups(s, before, all), RetainBackups(s, after, all)
	return slices.DeleteFunc(slices.Clone(all), func(b StoredBackup) bool { return keptBefore[b.ID] == "" || keptAfter[b.ID] != "" })
}

// LostHistory describes which backups of one component are lost when some backups are deleted.
type LostHistory struct {
	Backups        int
	Oldest, Newest time.Time
	Last           bool // no remaining backup on the remote has the component
}

// LostWithBackups returns what deleting the dropped backups loses, by component. The empty key stands for the cluster's State, which each backup has.
func LostWithBackups(all, dropped []StoredBackup) map[string]LostHistory {
	having := map[string]int{"": len(all)}
	for _, b := range all {
		for component := range b.States {
			having[component]++
		}
	}
	lost := map[string]LostHistory{}
	for _, b := range dropped {
		for _, component := range append(state.SortedKeys(b.States), "") {
			h := lost[component]
			if h.Backups == 0 || b.At.Before(h.Oldest) {
				h.Oldest = b.At
			}
			h.Newest = query.LaterTime(h.Newest, b.At)
			h.Backups++
			h.Last = h.Backups == having[component]
			lost[component] = h
		}
	}
	return lost
}
