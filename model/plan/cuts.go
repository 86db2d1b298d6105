package plan

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides which stores are cut together.

// CutPart is one store in a cut.
type CutPart struct {
	Key string // of its instance
	// Wanted says that it would get a snapshot now in any case. Only then may its program be stopped for it.
	Wanted bool
	Kind   state.SnapshotKind
}

// cutTurn is how long a node leaves a cut that is due to the node before it. That one looks twice meanwhile.
const cutTurn = 11 * time.Second

// IsArchiving reports whether the snapshots of an instance are chains, which record a moment without a pause.
func IsArchiving(r state.Instance) bool {
	return types.Of(r.Spec.Type).Archives && r.Phase == state.Active
}

// CutMates returns the other stores of r's application that can be cut with it. A dump by a database's own tools cannot.
func CutMates(s *state.State, r state.Instance) []state.Instance {
	canBeCut := func(x state.Instance) bool {
		inUse := x.Phase == state.Active || x.Phase == state.Lost
		return inUse && !x.IsJob() && (!x.CopiesLive() || IsArchiving(x))
	}
	if s.Version < state.ApplicationVersion || !canBeCut(r) {
		return nil
	}
	mates := slices.DeleteFunc(StoresOf(s, r.System, r.Service), func(x state.Instance) bool { return x.Service == r.Service || !canBeCut(x) })
	if len(mates) >= state.MaxCutStores {
		return nil
	}
	return mates
}

// AskedCut returns the cut for a person's snapshot of r and of some of its CutMates. r comes first. Those with copies or a
// schedule come along: otherwise a take-over would pass over this snapshot for the last cut of all.
func AskedCut(s *state.State, r state.Instance, with []string, now time.Time) []CutPart {
	parts := []CutPart{wantedPart(r)}
	mates := CutMates(s, r)
	for _, mate := range mates {
		if slices.Contains(with, mate.Service) {
			parts = append(parts, wantedPart(mate))
		}
	}
	parts = withGroups(s, parts, now)
	for _, mate := range mates {
		standsForSchedule := AskedInterval(s, mate.System, mate.Service) > 0 && CountsAsScheduled(s, mate, now)
		isProtected := s.Policy(mate.System, mate.Service).Copies > 1 || SnapshotInterval(s, mate.System, mate.Service) > 0
		switch {
		case hasPart(parts, mate) || !MayLeadCutOf(s, r.Node, mate):
		case IsArchiving(mate) || standsForSchedule:
			parts = append(parts, partAlong(s, mate, now))
		case isProtected:
			parts = append(parts, CutPart{Key: mate.Key, Kind: state.SnapshotBystander})
		}
	}
	return withGroups(s, parts, now)
}

// GroupCut returns the least cut of r.
func GroupCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	return withGroups(s, []CutPart{wantedPart(r)}, now)
}

func hasPart(parts []CutPart, r state.Instance) bool {
	return slices.ContainsFunc(parts, func(p CutPart) bool { return p.Key == r.Key })
}

// BackupCut returns the cut of r's application for a backup that a person has asked for.
func BackupCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	parts := []CutPart{wantedPart(r)}
	for _, mate := range CutMates(s, r) {
		switch {
		case s.Policy(mate.System, mate.Service).NotOffsite:
		case IsArchiving(mate):
			parts = append(parts, partAlong(s, mate, now))
		default:
			parts = append(parts, wantedPart(mate))
		}
	}
	return withGroups(s, parts, now)
}

// ScheduledCut returns the cut for a snapshot of r that is due. It takes along the stores that are saved at least as often. So each
// snapshot of the rarest one is a moment of all, and a schedule that a person's snapshot has shifted falls in again.
func ScheduledCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	parts := []CutPart{wantedPart(r)}
	own := SnapshotInterval(s, r.System, r.Service)
	for _, mate := range CutMates(s, r) {
		every := SnapshotInterval(s, mate.System, mate.Service)
		due, scheduled := NextSnapshot(s, mate)
		isAsFrequent := every > 0 && every <= own+own/10
		leavesWithIt := mate.Node == r.Node && takesOverBySchedule(s, r) && takesOverBySchedule(s, mate)
		switch {
		case !MayLeadCutOf(s, r.Node, mate):
		case scheduled && due.Sub(now) <= min(every/10, time.Minute):
			parts = append(parts, wantedPart(mate))
		case IsArchiving(mate) || isAsFrequent || leavesWithIt:
			parts = append(parts, partAlong(s, mate, now))
		}
	}
	return withGroups(s, parts, now)
}

// CutDelay returns how long r's node waits with a cut that is due, because another node would lead the same one.
func CutDelay(s *state.State, r state.Instance, now time.Time) time.Duration {
	for _, mate := range CutMates(s, r) {
		due, scheduled := NextSnapshot(s, mate)
		isDueToo := scheduled && due.Sub(now) < cutTurn && now.Sub(due) < 2*cutTurn
		goesFirst := mate.Node < r.Node || !MayLeadCutOf(s, r.Node, mate)
		if isDueToo && mate.Node != r.Node && goesFirst && MayLeadCutOf(s, mate.Node, r) {
			return cutTurn
		}
	}
	return 0
}

// AheadCut returns the cut for a snapshot of r ahead of an upgrade. A new version may change any store of its application,
// whatever it declares. Those that get no other snapshots stay out, for they may be too large.
func AheadCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	parts := []CutPart{{Key: r.Key, Wanted: true, Kind: state.SnapshotIncidental}}
	endangered := endangeredStores(s, r.System)
	for _, mate := range CutMates(s, r) {
		canPause := mate.Spec.Type == types.Volume || mate.Spec.Launch.Image
		switch {
		case s.Policy(mate.System, mate.Service).NotAtUpgrade:
		case IsArchiving(mate):
			parts = append(parts, partAlong(s, mate, now))
		case mate.Node != r.Node || !canPause:
		case endangered[mate.Service]:
			parts = append(parts, CutPart{Key: mate.Key, Kind: state.SnapshotIncidental})
		case s.PolicyOf(mate.CustodyKey()).SecondCopy || AskedInterval(s, mate.System, mate.Service) > 0:
			parts = append(parts, CutPart{Key: mate.Key, Kind: state.SnapshotBystander})
		}
	}
	return withGroups(s, parts, now)
}

// endangeredStores returns the services whose data the new instances of a system are declared to write.
func endangeredStores(s *state.State, system string) map[string]bool {
	endangered := map[string]bool{}
	g, _ := s.Generation(system, s.Systems.At(system).Generation)
	for _, key := range g.Added {
		added := s.Instances.At(key).InstanceSpec
		for _, volume := range added.Spec.Launch.Writes() {
			endangered[volume] = true
		}
		for _, behind := range StatesBehind(s, added) {
			endangered[behind.Service] = true
		}
	}
	return endangered
}

// hasMovedOutOfCut reports whether the newest snapshot of a volume is that of its move, which saves each store as it stops. Its
// application then has no moment to come back from.
func hasMovedOutOfCut(s *state.State, r state.Instance, newest state.Snapshot) bool {
	isOfMove := newest.Node != r.Node && len(newest.Cut.Stores) == 0 && !newest.Cut.Restored && newest.Kind().ServesTakeOver()
	isScheduled := func(mate state.Instance) bool { return SnapshotInterval(s, mate.System, mate.Service) > 0 }
	return r.Spec.Type == types.Volume && isOfMove && newest.At.Before(r.At.Add(firstCopyAfter)) && slices.ContainsFunc(CutMates(s, r), isScheduled)
}

// MayLeadCutOf reports whether a node may have a store cut. A worker pauses nothing on other nodes.
func MayLeadCutOf(s *state.State, node string, store state.Instance) bool {
	return store.Node == node || s.Nodes.At(node).Server || IsArchiving(store)
}

// AdmitsCut reports whether a node takes part in a cut that lead asks for. stores are those of the application. Of an archive
// a worker gets only what the archive does by itself.
func AdmitsCut(s *state.State, lead, node string, stores []state.Instance, parts []CutPart) bool {
	seen := map[string]bool{}
	for _, part := range parts {
		r := s.Instances.At(part.Key)
		if r.Node != node {
			continue
		}
		belongs := slices.ContainsFunc(stores, func(x state.Instance) bool { return x.CustodyKey() == r.CustodyKey() })
		isRoutine := IsArchiving(r) && !part.Wanted
		mayAsk := isRoutine || s.Nodes.At(lead).Server
		if !belongs || !mayAsk || seen[part.Key] {
			return false
		}
		seen[part.Key] = true
	}
	return len(parts) > 1
}

func takesOverBySchedule(s *state.State, r state.Instance) bool {
	policy := s.Policy(r.System, r.Service)
	_, ever := takeOverAfter(policy)
	return ever && policy.Every > 0
}

func wantedPart(r state.Instance) CutPart {
	return CutPart{Key: r.Key, Wanted: true, Kind: state.SnapshotRegular}
}

// partAlong returns the part of a store that is only taken along. Its snapshot must not displace its history.
func partAlong(s *state.State, r state.Instance, now time.Time) CutPart {
	switch {
	case IsArchiving(r):
		return CutPart{Key: r.Key, Kind: state.SnapshotRoutine}
	case CountsAsScheduled(s, r, now):
		return CutPart{Key: r.Key, Kind: state.SnapshotRegular}
	}
	return CutPart{Key: r.Key, Kind: state.SnapshotIncidental}
}

// withGroups adds the SnapshotGroup of each part.
func withGroups(s *state.State, parts []CutPart, now time.Time) []CutPart {
	for _, part := range slices.Clone(parts) {
		for _, volume := range SnapshotGroup(s, s.Instances.At(part.Key)) {
			if volume.Managed && !hasPart(parts, volume) {
				parts = append(parts, partAlong(s, volume, now))
			}
		}
	}
	return parts
}

// NextMoment returns the name for a cut in a system. It is later than all before it, whatever the clocks of their nodes.
func NextMoment(s *state.State, system string, now time.Time) time.Time {
	for _, snap := range s.Snapshots.Refs(system + "/") {
		now = later(now, snap.Cut.At.Add(time.Millisecond))
	}
	return now.UTC()
}
