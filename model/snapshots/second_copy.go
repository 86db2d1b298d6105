package snapshots

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The second copy (state.StatePolicy.SecondCopy) is an hourly snapshot on another node. It is on by default, so it may only use spare resources: a
// thousandth of the time, and disks with ample room. It does not change Copies or Every, and so causes no lease and no take-over.

const (
	secondCopyInterval = time.Hour
	// firstSecondCopyDelay gives a new service time to set up its data before the first snapshot.
	firstSecondCopyDelay = 30 * time.Second
	// minRunTimeToPauseRatio is the minimum ratio between undisturbed running time and the pause that a snapshot causes.
	minRunTimeToPauseRatio = 1000
	// secondCopySnapshotsToKeep is 2, so that one complete snapshot group remains while the next is being transferred.
	secondCopySnapshotsToKeep = 2
)

// WhySecondCopy is the reason that is recorded for a snapshot which is taken only for the default second copy.
const WhySecondCopy = "for the second copy"

// SnapshotInterval returns the time between a service's scheduled snapshots, or 0 if it has no schedule.
func SnapshotInterval(s *state.State, system, service string) time.Duration {
	asked := AskedInterval(s, system, service)
	if !takesSecondCopySnapshots(s, system, service) {
		return asked
	}
	every := max(secondCopyInterval, RestAfter(longestRecentSnapshotPause(s, system)))
	return min(every, cmp.Or(asked, every))
}

// AskedInterval returns the snapshot interval that the model or a backup remote requires. Unlike SnapshotInterval, it ignores the second copy.
func AskedInterval(s *state.State, system, service string) time.Duration {
	every := s.Policy(system, service).Every
	if _, backedUp := BackedUpSince(s, system, service); backedUp && every == 0 && !isBackedUpWithItsServer(s, system, service) {
		return BackupEvery
	}
	return every
}

// RestAfter returns how long, in whole minutes, the next snapshot for the second copy must wait after one that paused a program for so long.
func RestAfter(pause time.Duration) time.Duration {
	return (minRunTimeToPauseRatio * pause).Truncate(time.Minute) + time.Minute
}

func takesSecondCopySnapshots(s *state.State, system, service string) bool {
	p := s.Policy(system, service)
	if !p.SecondCopy || p.Every > 0 || !p.Freeze { // without Freeze, a snapshot could restart the program
		return false
	}
	hasAskedHolder := p.Copies > 1 && s.Nodes.Len() > 1
	return hasAskedHolder || SecondHolder(s, system, service) != ""
}

// longestRecentSnapshotPause returns the longest pause caused by the latest snapshot of any of a system's volumes and databases. They all share one
// interval, so that they are snapshotted as one group.
func longestRecentSnapshotPause(s *state.State, system string) (pause time.Duration) {
	for _, component := range componentsWithSecondCopy(s, system) {
		last, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.Cut.Pause > 0 })
		pause = max(pause, last.Cut.Pause)
	}
	return pause
}

func componentsWithSecondCopy(s *state.State, system string) (components []string) {
	for component := range s.Custody.Refs(system + "/") {
		if s.PolicyOf(component).SecondCopy {
			components = append(components, component)
		}
	}
	return components
}

// firstSecondCopyDue returns when r's data should get the first snapshot for its copy on a second node. ok is false if none is pending.
func firstSecondCopyDue(s *state.State, r state.Instance) (due time.Time, ok bool) {
	if !takesSecondCopySnapshots(s, r.System, r.Service) {
		return due, false
	}
	_, hasOne := s.NewestOwn(r.CustodyKey(), AnySnapshot)
	return r.At.Add(firstSecondCopyDelay), !hasOne && !isSystemDeploying(s, r.System)
}

// AnySnapshot is a filter that accepts every snapshot.
func AnySnapshot(state.Snapshot) bool { return true }

// WhyScheduled returns the reason to record for r's scheduled snapshot. With a backup remote, one snapshot a day counts as being for the backup.
func WhyScheduled(s *state.State, r state.Instance, now time.Time) string {
	asked := AskedInterval(s, r.System, r.Service)
	awaitsBackup := func(component string) bool {
		p := s.PolicyOf(component)
		last, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool { return !isIncidentalSnapshot(x) })
		isWritten := slices.ContainsFunc(query.StoresOf(s, r.System, r.Service), func(o state.Instance) bool {
			return o.CustodyKey() == component && o.Phase == state.Active
		})
		return isWritten && p.Every == 0 && !p.NotOffsite && hasElapsed(asked, last.At, now)
	}
	isForBackup := func() bool {
		return asked > 0 && (r.Phase != state.Active || slices.ContainsFunc(componentsWithSecondCopy(s, r.System), awaitsBackup))
	}
	if takesSecondCopySnapshots(s, r.System, r.Service) && !isForBackup() {
		return WhySecondCopy
	}
	return "every " + asked.String()
}

// SecondHolder returns the manager that should store a service's second copy, or "" if none has room or the service wants no copy. All data that a
// system has on one node gets the same manager. The result is a node that is down only if all nodes with room are down.
func SecondHolder(s *state.State, system, service string) string {
	if !s.Policy(system, service).SecondCopy {
		return ""
	}
	home := dataNodeOf(s, system, service)
	lacking := map[string]int64{}
	var able []state.Node
	for id, n := range s.Nodes.All() {
		if id == home || !MayHoldSecondCopies(n) || n.Sick != "" {
			continue
		}
		size, lacks := secondCopyBytes(s, system, home, id)
		if disk, known := AnnouncedDisk(n); !known || disk.Spares(size, lacks) {
			able = append(able, n)
			lacking[id] = lacks
		}
	}
	if len(able) == 0 {
		return ""
	}
	if up := slices.DeleteFunc(slices.Clone(able), func(n state.Node) bool { return n.Down }); len(up) > 0 {
		able = up
	}
	inOtherZone := func(n state.Node) int { return query.AttributeDistance(n, s.Nodes.At(home), state.AttrZone) }
	return slices.MinFunc(able, func(a, b state.Node) int {
		return cmp.Or(inOtherZone(b)-inOtherZone(a), cmp.Compare(lacking[a.ID], lacking[b.ID]), strings.Compare(RendezvousRank(system, a.ID), RendezvousRank(system, b.ID)))
	}).ID
}

// MayHoldSecondCopies reports whether a node may store second copies. Workers never get data and its key by default.
func MayHoldSecondCopies(n state.Node) bool { return n.Server && !n.Left && !n.Removed && !n.Draining }

func dataNodeOf(s *state.State, system, service string) string {
	r, isDeployed := query.WantedInstance(s, system, service)
	if !isDeployed { // The simulated State that predicts a first deployment records which nodes own data, but has no instances.
		for _, held := range s.Custody.Refs(state.CustodyKey(system, service, "")) {
			return held.Node
		}
	}
	return cmp.Or(s.Custody.At(r.CustodyKey()).Node, r.Node)
}

// secondCopyBytes returns the size of the newest snapshots of a system's data on the node home, and roughly how much of it the other node lacks.
func secondCopyBytes(s *state.State, system, home, node string) (size, lacking int64) {
	for _, component := range componentsWithSecondCopy(s, system) {
		if s.Custody.At(component).Node != home {
			continue
		}
		newest, _ := s.NewestOwn(component, AnySnapshot)
		held, _ := s.NewestOwn(component, func(x state.Snapshot) bool { return slices.Contains(x.Holders, node) })
		size += newest.Size
		if held.ID != newest.ID {
			lacking += max(newest.Size-held.Size, newest.Stored)
		}
	}
	return size, lacking
}

// AnnouncedDisk returns the disk size and free space from a node's attributes. An operator may have overridden them.
func AnnouncedDisk(n state.Node) (d budget.Disk, known bool) {
	size, badSize := strconv.ParseInt(n.Attributes[state.AttrDisk], 10, 64)
	free, badFree := strconv.ParseInt(n.Attributes[state.AttrDiskFree], 10, 64)
	return budget.Disk{Size: size, Free: free}, badSize == nil && badFree == nil
}

// WithSecondHolder adds SecondHolder to wanted, the nodes that should store snap, if snap is the newest and wanted has only the data's own node.
func WithSecondHolder(s *state.State, snap state.Snapshot, wanted []string) []string {
	if !s.Policy(snap.System, snap.Service).SecondCopy || snap.Remote != "" {
		return wanted
	}
	home := dataNodeOf(s, snap.System, snap.Service)
	if slices.ContainsFunc(wanted, func(id string) bool { return id != home }) {
		return wanted
	}
	if newest, _ := s.NewestOwn(snap.CustodyKey(), AnySnapshot); newest.Generation != snap.Generation {
		return wanted
	}
	if id := SecondHolder(s, snap.System, snap.Service); id != "" && s.Nodes.At(id).Takes() {
		return append(wanted, id)
	}
	return wanted
}

// hasSecondCopy reports whether r's second copy exists, and there is room to renew it.
func hasSecondCopy(s *state.State, r state.Instance) bool {
	id := SecondHolder(s, r.System, r.Service)
	_, exists := s.Copies(r.CustodyKey()).Best(func(x state.Copy) bool { return x.Node == id && x.Loads() })
	return id != "" && exists
}

// expiredSecondCopies returns the keys of a component's second copies that may be deleted. kept has the snapshot numbers that other rules keep.
func expiredSecondCopies(s *state.State, component string, p state.StatePolicy, kept map[uint64]bool) (keys []string) {
	most := min(max(p.Keep, 1), secondCopySnapshotsToKeep)
	system, service, _ := state.SplitCustodyKey(component)
	home := s.Custody.At(component).Node
	newer := 0
	newerElsewhere := 0
	for _, snap := range slices.Backward(s.ComponentSnapshots(component)) {
		if !snap.SecondCopy || !isDataOwnerUp(s, component) {
			continue
		}
		isElsewhere := slices.ContainsFunc(snap.Holders, func(id string) bool { return id != home })
		isRecent := newer < most || isElsewhere && newerElsewhere < most
		isSpent := !isRecent && !kept[snap.Generation] && slices.Contains(state.Expired(s, system, service, state.StatePolicy{}), snap.Key())
		if isSpent {
			keys = append(keys, snap.Key())
		}
		if snap.Bad() {
			continue
		}
		newer++
		if isElsewhere {
			newerElsewhere++
		}
	}
	return keys
}

// shouldDeleteSnapshotForSpace reports whether an optional snapshot takes disk space that services need. With a backup remote, it is evicted instead.
func shouldDeleteSnapshotForSpace(s *state.State, snap state.Snapshot) bool {
	component := snap.CustodyKey()
	p := s.PolicyOf(component)
	if !s.CanDoWithout(snap) || p.Copies > 1 || len(HoldingRemotes(s, component)) > 0 || !snap.SecondCopy && isSystemDeploying(s, snap.System) {
		return false
	}
	return slices.ContainsFunc(snap.Holders, func(id string) bool {
		disk, known := AnnouncedDisk(s.Nodes.At(id))
		return known && disk.NeedsBack(snap.Size)
	})
}

// isSystemDeploying reports whether a deployment of the system is in progress, and so may still be rolled back with its data.
func isSystemDeploying(s *state.State, system string) bool {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	return in.Outcome == state.Running
}

// FreeForSecondCopies returns how many free bytes a manager needs to get second copies that fit on no manager now, or 0 if there are none.
func FreeForSecondCopies(s *state.State, node string) (free int64) {
	disk, known := AnnouncedDisk(s.Nodes.At(node))
	if !known || !MayHoldSecondCopies(s.Nodes.At(node)) {
		return 0
	}
	for component, held := range s.Custody.Refs("") {
		system, service, _ := state.SplitCustodyKey(component)
		if held.Node == node || !s.Policy(system, service).SecondCopy || SecondHolder(s, system, service) != "" {
			continue
		}
		size, lacking := secondCopyBytes(s, system, held.Node, node)
		if needed := budget.Comfort(disk.Size) + lacking; !disk.Spares(size, lacking) && (free == 0 || needed < free) {
			free = needed // report the smallest required free space, because a larger amount may be impossible to free
		}
	}
	return free
}
