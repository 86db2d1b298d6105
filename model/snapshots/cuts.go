package snapshots

import (
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides which volumes and databases are snapshotted at the same moment. Names call them stores, and such a snapshot group a cut.

// CutPart is one volume or database in a snapshot group (cut).
type CutPart struct {
	Key string // key of the instance
	// Wanted is set if this volume or database is due for a snapshot even without the group. Only then may its program be stopped for the snapshot.
	Wanted bool
	Kind   state.SnapshotKind
}

// snapshotGroupStartGracePeriod is how long a node lets a higher-ranked node start a due snapshot group. That node checks twice in this time.
const snapshotGroupStartGracePeriod = 11 * time.Second

// IsArchiving reports whether an instance continuously archives its write-ahead log, so that a snapshot of it needs no pause.
func IsArchiving(r state.Instance) bool {
	return types.Of(r.Spec.Type).Archives && r.Phase == state.Active
}

// CutMates returns the other volumes and databases of r's application that can be in a snapshot group with r. A database that is dumped with its own
// tools cannot.
func CutMates(s *state.State, r state.Instance) []state.Instance {
	canBeCut := func(x state.Instance) bool {
		inUse := x.Phase == state.Active || x.Phase == state.Lost
		return inUse && !x.IsJob() && (!x.CopiesLive() || IsArchiving(x))
	}
	if !canBeCut(r) {
		return nil
	}
	return slices.DeleteFunc(query.StoresOf(s, r.System, r.Service), func(x state.Instance) bool { return x.Service == r.Service || !canBeCut(x) })
}

// AskedCut returns the snapshot group for a user's snapshot of r and of the services named in with. r comes first. Volumes and databases with copies
// or a schedule are added, because a failover would otherwise skip this snapshot in favour of the last complete group.
func AskedCut(s *state.State, r state.Instance, with []string, now time.Time) []CutPart {
	parts := []CutPart{requestedSnapshotGroupMember(r)}
	mates := CutMates(s, r)
	for _, mate := range mates {
		if slices.Contains(with, mate.Service) {
			parts = append(parts, requestedSnapshotGroupMember(mate))
		}
	}
	parts = addVolumesOfSameWriters(s, parts, now)
	for _, mate := range mates {
		standsForSchedule := AskedInterval(s, mate.System, mate.Service) > 0 && CountsAsScheduled(s, mate, now)
		isProtected := s.Policy(mate.System, mate.Service).Copies > 1 || SnapshotInterval(s, mate.System, mate.Service) > 0
		switch {
		case snapshotGroupHasInstance(parts, mate) || !MayLeadCutOf(s, r.Node, mate):
		case IsArchiving(mate) || standsForSchedule:
			parts = append(parts, consistencyOnlyGroupMember(s, mate, now))
		case isProtected:
			parts = append(parts, CutPart{Key: mate.Key, Kind: state.SnapshotBystander})
		}
	}
	return addVolumesOfSameWriters(s, parts, now)
}

func snapshotGroupHasInstance(parts []CutPart, r state.Instance) bool {
	return slices.ContainsFunc(parts, func(p CutPart) bool { return p.Key == r.Key })
}

// BackupCut returns the snapshot group of r's application for a backup that a user has requested.
func BackupCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	parts := []CutPart{requestedSnapshotGroupMember(r)}
	for _, mate := range CutMates(s, r) {
		switch {
		case s.Policy(mate.System, mate.Service).NotOffsite:
		case IsArchiving(mate):
			parts = append(parts, consistencyOnlyGroupMember(s, mate, now))
		default:
			parts = append(parts, requestedSnapshotGroupMember(mate))
		}
	}
	return addVolumesOfSameWriters(s, parts, now)
}

// ScheduledCut returns the snapshot group for a due snapshot of r. It includes the volumes and databases that are snapshotted at least as often. So
// the rarest snapshots are consistent with all others, and a schedule that a manual snapshot has shifted realigns.
func ScheduledCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	parts := []CutPart{requestedSnapshotGroupMember(r)}
	own := SnapshotInterval(s, r.System, r.Service)
	for _, mate := range CutMates(s, r) {
		every := SnapshotInterval(s, mate.System, mate.Service)
		due, scheduled := NextSnapshot(s, mate)
		isAsFrequent := every > 0 && every <= own+own/10
		leavesWithIt := mate.Node == r.Node && TakesOverBySchedule(s, r) && TakesOverBySchedule(s, mate)
		switch {
		case !MayLeadCutOf(s, r.Node, mate):
		case scheduled && due.Sub(now) <= min(every/10, time.Minute):
			parts = append(parts, requestedSnapshotGroupMember(mate))
		case IsArchiving(mate) || isAsFrequent || leavesWithIt:
			parts = append(parts, consistencyOnlyGroupMember(s, mate, now))
		}
	}
	return addVolumesOfSameWriters(s, parts, now)
}

// CutDelay returns how long r's node postpones a due snapshot group, because another node is about to start the same group.
func CutDelay(s *state.State, r state.Instance, now time.Time) time.Duration {
	for _, mate := range CutMates(s, r) {
		due, scheduled := NextSnapshot(s, mate)
		isDueToo := scheduled && due.Sub(now) < snapshotGroupStartGracePeriod && now.Sub(due) < 2*snapshotGroupStartGracePeriod
		goesFirst := mate.Node < r.Node || !MayLeadCutOf(s, r.Node, mate)
		if isDueToo && mate.Node != r.Node && goesFirst && MayLeadCutOf(s, mate.Node, r) {
			return snapshotGroupStartGracePeriod
		}
	}
	return 0
}

// AheadCut returns the snapshot group for a snapshot of r before an update: the endangered data on its node, and the servers that archive their WAL.
func AheadCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	parts := []CutPart{{Key: r.Key, Wanted: true, Kind: state.SnapshotIncidental}}
	saved := timelines.SavedBy(s, s.UpdateUnderWay(r.System))
	for _, mate := range CutMates(s, r) {
		switch _, isEndangered := saved[mate.CustodyKey()]; {
		case s.Policy(mate.System, mate.Service).NotAtUpgrade:
		case IsArchiving(mate):
			parts = append(parts, consistencyOnlyGroupMember(s, mate, now))
		case isEndangered && mate.Node == r.Node:
			parts = append(parts, CutPart{Key: mate.Key, Kind: state.SnapshotIncidental})
		}
	}
	return addVolumesOfSameWriters(s, parts, now)
}

// needsGroupSnapshotAfterMove reports whether a volume's newest snapshot was taken for a move. A move saves each volume or database separately as it
// stops, so the application has no consistent set of snapshots afterwards.
func needsGroupSnapshotAfterMove(s *state.State, r state.Instance, newest state.Snapshot) bool {
	isOfMove := newest.Node != r.Node && newest.Cut.Size() == 0 && !newest.Cut.Restored && newest.Kind().ServesTakeOver()
	isScheduled := func(mate state.Instance) bool { return SnapshotInterval(s, mate.System, mate.Service) > 0 }
	return r.Spec.Type == types.Volume && isOfMove && newest.At.Before(r.At.Add(firstSecondCopyDelay)) && slices.ContainsFunc(CutMates(s, r), isScheduled)
}

// MayLeadCutOf reports whether a node may put a volume or database in a snapshot group that it starts. A worker may pause nothing elsewhere.
func MayLeadCutOf(s *state.State, node string, store state.Instance) bool {
	return store.Node == node || s.Nodes.At(node).Server || IsArchiving(store)
}

// AdmitsCut reports whether a node takes part in a snapshot group that the node lead requests. stores are the application's volumes and databases. A
// worker may only request the routine WAL archiving that a server does anyway.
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
	return len(parts) > 1 || len(parts) == 1 && s.Nodes.At(lead).Server
}

// TakesOverBySchedule reports whether a service has scheduled snapshots from which another node may continue after a failure.
func TakesOverBySchedule(s *state.State, r state.Instance) bool {
	policy := s.Policy(r.System, r.Service)
	_, ever := TakeOverDelay(policy)
	return ever && policy.Every > 0
}

func requestedSnapshotGroupMember(r state.Instance) CutPart {
	return CutPart{Key: r.Key, Wanted: true, Kind: state.SnapshotRegular}
}

// consistencyOnlyGroupMember describes a volume or database that is in a snapshot group only for consistency. Its snapshot must not displace older
// ones.
func consistencyOnlyGroupMember(s *state.State, r state.Instance, now time.Time) CutPart {
	switch {
	case IsArchiving(r):
		return CutPart{Key: r.Key, Kind: state.SnapshotRoutine}
	case CountsAsScheduled(s, r, now):
		return CutPart{Key: r.Key, Kind: state.SnapshotRegular}
	}
	return CutPart{Key: r.Key, Kind: state.SnapshotIncidental}
}

// addVolumesOfSameWriters adds to parts the volumes that must be copied at the same instant as each part: see SnapshotGroup.
func addVolumesOfSameWriters(s *state.State, parts []CutPart, now time.Time) []CutPart {
	for _, part := range slices.Clone(parts) {
		for _, volume := range SnapshotGroup(s, s.Instances.At(part.Key)) {
			if volume.Managed && !snapshotGroupHasInstance(parts, volume) {
				parts = append(parts, consistencyOnlyGroupMember(s, volume, now))
			}
		}
	}
	return parts
}

// NextMoment returns the time that identifies a system's next snapshot group. It is later than all earlier groups, even if node clocks differ.
func NextMoment(s *state.State, system string, now time.Time) time.Time {
	for _, snap := range s.Snapshots.Refs(system + "/") {
		now = query.LaterTime(now, snap.Cut.At.Add(time.Millisecond))
	}
	return now.UTC()
}

// SnapshotGroup returns the active volumes that are copied at the same instant as r, because programs write to several
// of them. It includes r, and is sorted by key.
func SnapshotGroup(s *state.State, r state.Instance) []state.Instance {
	group := []state.Instance{r}
	if r.Spec.Type != types.Volume || r.Phase != state.Active {
		return group
	}
	seen := map[string]bool{r.Key: true}
	for i := 0; i < len(group); i++ {
		for _, key := range s.UsersOf(group[i].InstanceSpec) {
			user := s.Instances.At(key)
			for _, on := range user.DependsOn {
				v := s.Instances.At(on)
				if !seen[on] && v.Managed && !v.Obsolete && v.Phase == state.Active && user.WritesTo(v.InstanceSpec) && user.WritesTo(group[i].InstanceSpec) {
					seen[on], group = true, append(group, v)
				}
			}
		}
	}
	slices.SortFunc(group, func(a, b state.Instance) int { return strings.Compare(a.Key, b.Key) })
	return group
}

// CountsAsScheduled reports whether a snapshot that r gets as part of a group replaces r's own scheduled one. Otherwise the snapshot is incidental,
// and does not push out older scheduled snapshots.
func CountsAsScheduled(s *state.State, r state.Instance, now time.Time) bool {
	every := AskedInterval(s, r.System, r.Service)
	last, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return !isIncidentalSnapshot(x) })
	return every > 0 && (!ok || now.Sub(last.At) >= every*9/10)
}
