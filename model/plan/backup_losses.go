package plan

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// OwedCopy is the ID of a row of State.Offsite that names no snapshot. The row only keeps undeployed data in the backups.
const OwedCopy = "owed"

// OffsiteCopies returns the newest copies in a remote's backups, by component.
func OffsiteCopies(s *state.State, remote string) map[string]state.OffsiteCopy {
	copies, prefix := map[string]state.OffsiteCopy{}, state.OffsiteKey(remote, "")
	for key, have := range s.Offsite.Prefix(prefix) {
		if have.ID != OwedCopy {
			copies[strings.TrimPrefix(key, prefix)] = have
		}
	}
	return copies
}

// NoCopy returns what state.RecordTask stores for a component of which a remote has lost its copy, and is to get a new one.
func NoCopy(s *state.State, component string) state.OffsiteCopy {
	if s.PolicyOf(component).Managed {
		return state.OffsiteCopy{}
	}
	return state.OffsiteCopy{ID: OwedCopy}
}

// BackedUpOn returns a remote whose newest backup has a snapshot; "" if there is none.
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

// PrunedBackups returns the expired backups, and with damaged also the broken ones that have nothing for the last time.
func PrunedBackups(all []StoredBackup, kept map[string]KeepReason, damaged bool) []StoredBackup {
	return slices.DeleteFunc(slices.Clone(all), func(b StoredBackup) bool {
		unwanted := damaged && b.Broken && !kept[b.ID].Irreplaceable()
		return kept[b.ID] != "" && !unwanted
	})
}

// ExpiringBackups returns the backups that expire only because a remote's settings change.
func ExpiringBackups(s *state.State, before, after state.Remote, all []StoredBackup) []StoredBackup {
	if !before.Writable() { // nothing says how long its writer keeps them
		before.Keep = math.MaxInt64
	}
	keptBefore, keptAfter := RetainBackups(s, before, all), RetainBackups(s, after, all)
	return slices.DeleteFunc(slices.Clone(all), func(b StoredBackup) bool { return keptBefore[b.ID] == "" || keptAfter[b.ID] != "" })
}

// LostHistory is what goes of one component with some backups.
type LostHistory struct {
	Backups        int
	Oldest, Newest time.Time
	Last           bool // no other backup there has the component
}

// LostWithBackups returns what goes with some of a remote's backups, by component. "" stands for State, which each has.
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
			h.Newest = later(h.Newest, b.At)
			h.Backups++
			h.Last = h.Backups == having[component]
			lost[component] = h
		}
	}
	return lost
}
