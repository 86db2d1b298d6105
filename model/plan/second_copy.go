package plan

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A second copy (state.StatePolicy.SecondCopy) is a default, so it may use only what is to spare: a thousandth of the time,
// and disks that stay comfortable. It leaves Copies and Every alone, and so leads to no lease and no take-over.

const (
	secondCopyEvery = time.Hour
	// firstCopyAfter lets programs set up their data.
	firstCopyAfter = 30 * time.Second
	// restPerPause is how many times as long as a pause the programs then run undisturbed.
	restPerPause = 1000
	// keptSecondCopies leaves one whole cut while the next is being sent.
	keptSecondCopies = 2
)

// WhySecondCopy is the reason of a snapshot that only the second copy asks for.
const WhySecondCopy = "for the second copy"

// SnapshotInterval returns the time between a service's scheduled snapshots; 0 if it has none.
func SnapshotInterval(s *state.State, system, service string) time.Duration {
	asked := AskedInterval(s, system, service)
	if !schedulesSecondCopy(s, system, service) {
		return asked
	}
	every := max(secondCopyEvery, RestAfter(longestPause(s, system)))
	return min(every, cmp.Or(asked, every))
}

// AskedInterval is SnapshotInterval without the second copy: that of the model, or of a remote.
func AskedInterval(s *state.State, system, service string) time.Duration {
	every := s.Policy(system, service).Every
	if _, backedUp := backedUpSince(s, system, service); backedUp && every == 0 && !backedUpInCarrier(s, system, service) {
		return BackupEvery
	}
	return every
}

// RestAfter returns how long no second copy may follow a pause, in whole minutes.
func RestAfter(pause time.Duration) time.Duration {
	return (restPerPause * pause).Truncate(time.Minute) + time.Minute
}

func schedulesSecondCopy(s *state.State, system, service string) bool {
	p := s.Policy(system, service)
	if !p.SecondCopy || p.Every > 0 || !p.Freeze { // without Freeze, a snapshot could restart the program
		return false
	}
	hasAskedHolder := p.Copies > 1 && s.Nodes.Len() > 1
	return hasAskedHolder || SecondHolder(s, system, service) != ""
}

// longestPause returns the longest of the last pauses of a system's stores. They share one interval, and so one cut.
func longestPause(s *state.State, system string) (pause time.Duration) {
	for _, component := range withSecondCopy(s, system) {
		last, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.Cut.Pause > 0 })
		pause = max(pause, last.Cut.Pause)
	}
	return pause
}

func withSecondCopy(s *state.State, system string) (components []string) {
	for component := range s.Custody.Refs(system + "/") {
		if s.PolicyOf(component).SecondCopy {
			components = append(components, component)
		}
	}
	return components
}

// firstCopyDue returns when a store gets the first snapshot for its second copy; ok is false if it awaits none.
func firstCopyDue(s *state.State, r state.Instance) (due time.Time, ok bool) {
	if !schedulesSecondCopy(s, r.System, r.Service) {
		return due, false
	}
	_, hasOne := s.NewestOwn(r.CustodyKey(), anySnapshot)
	return r.At.Add(firstCopyAfter), !hasOne && !isDeploying(s, r.System)
}

func anySnapshot(state.Snapshot) bool { return true }

// WhyScheduled returns the reason of the scheduled snapshot that r gets now. With a remote, one a day is for the backup.
func WhyScheduled(s *state.State, r state.Instance, now time.Time) string {
	asked := AskedInterval(s, r.System, r.Service)
	awaitsBackup := func(component string) bool {
		p := s.PolicyOf(component)
		last, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool { return !isIncidental(x) })
		isWritten := slices.ContainsFunc(StoresOf(s, r.System, r.Service), func(o state.Instance) bool {
			return o.CustodyKey() == component && o.Phase == state.Active
		})
		return isWritten && p.Every == 0 && !p.NotOffsite && passed(asked, last.At, now)
	}
	isForBackup := func() bool {
		return asked > 0 && (r.Phase != state.Active || slices.ContainsFunc(withSecondCopy(s, r.System), awaitsBackup))
	}
	if schedulesSecondCopy(s, r.System, r.Service) && !isForBackup() {
		return WhySecondCopy
	}
	return "every " + asked.String()
}

// SecondHolder returns the manager that is to have a service's second copy; "" if none has room, or the service wants none.
// The stores of a system on one node get the same. It is down only if all with room are.
func SecondHolder(s *state.State, system, service string) string {
	if !s.Policy(system, service).SecondCopy {
		return ""
	}
	home := nodeOfData(s, system, service)
	lacking := map[string]int64{}
	var able []state.Node
	for id, n := range s.Nodes.All() {
		if id == home || !MayHoldSecondCopies(n) || n.Sick != "" {
			continue
		}
		size, lacks := secondCopyBytes(s, system, home, id)
		if disk, known := diskOf(n); !known || disk.Spares(size, lacks) {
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
	inOtherZone := func(n state.Node) int { return differs(n, s.Nodes.At(home), state.AttrZone) }
	return slices.MinFunc(able, func(a, b state.Node) int {
		return cmp.Or(inOtherZone(b)-inOtherZone(a), cmp.Compare(lacking[a.ID], lacking[b.ID]), strings.Compare(rendezvous(system, a.ID), rendezvous(system, b.ID)))
	}).ID
}

// MayHoldSecondCopies reports whether a node gets them if it has room. No worker gets data and their key unasked.
func MayHoldSecondCopies(n state.Node) bool { return n.Server && !n.Left && !n.Removed && !n.Draining }

// nodeOfData returns the node that has a service's data, or else is to get them.
func nodeOfData(s *state.State, system, service string) string {
	r, isDeployed := wantedOf(s, system, service)
	if !isDeployed { // as in the State with which a first plan reckons
		for _, held := range s.Custody.Refs(state.CustodyKey(system, service, "")) {
			return held.Node
		}
	}
	return cmp.Or(s.Custody.At(r.CustodyKey()).Node, r.Node)
}

// secondCopyBytes returns the size of the newest snapshots of a system's stores on home, and about how much of it a node lacks.
func secondCopyBytes(s *state.State, system, home, node string) (size, lacking int64) {
	for _, component := range withSecondCopy(s, system) {
		if s.Custody.At(component).Node != home {
			continue
		}
		newest, _ := s.NewestOwn(component, anySnapshot)
		held, _ := s.NewestOwn(component, func(x state.Snapshot) bool { return slices.Contains(x.Holders, node) })
		size += newest.Size
		if held.ID != newest.ID {
			lacking += max(newest.Size-held.Size, newest.Stored)
		}
	}
	return size, lacking
}

// diskOf returns what a node has announced of its disk. An owner's attribute may stand in its place.
func diskOf(n state.Node) (d budget.Disk, known bool) {
	size, badSize := strconv.ParseInt(n.Attributes[state.AttrDisk], 10, 64)
	free, badFree := strconv.ParseInt(n.Attributes[state.AttrDiskFree], 10, 64)
	return budget.Disk{Size: size, Free: free}, badSize == nil && badFree == nil
}

// withSecondHolder adds that manager to the wanted holders of a store's newest snapshot, if they are only the store's own node.
func withSecondHolder(s *state.State, snap state.Snapshot, wanted []string) []string {
	if !s.Policy(snap.System, snap.Service).SecondCopy || snap.Remote != "" {
		return wanted
	}
	home := nodeOfData(s, snap.System, snap.Service)
	if slices.ContainsFunc(wanted, func(id string) bool { return id != home }) {
		return wanted
	}
	if newest, _ := s.NewestOwn(snap.CustodyKey(), anySnapshot); newest.Generation != snap.Generation {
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

// spentSecondCopies returns the keys of a component's second copies that may go. kept has those that other rules want.
func spentSecondCopies(s *state.State, component string, p state.StatePolicy, kept map[uint64]bool) (keys []string) {
	most := min(max(p.Keep, 1), keptSecondCopies)
	system, service, _ := state.SplitCustodyKey(component)
	home := s.Custody.At(component).Node
	newer := 0
	newerElsewhere := 0
	for _, snap := range slices.Backward(s.ComponentSnapshots(component)) {
		if !snap.SecondCopy || !isHeldInReach(s, component) {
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

// givesWay reports whether a snapshot that nobody has asked for takes room that services need. With a remote, it is evicted instead.
func givesWay(s *state.State, snap state.Snapshot) bool {
	component := snap.CustodyKey()
	p := s.PolicyOf(component)
	if !s.CanDoWithout(snap) || p.Copies > 1 || len(HoldingRemotes(s, component)) > 0 || !snap.SecondCopy && isDeploying(s, snap.System) {
		return false
	}
	return slices.ContainsFunc(snap.Holders, func(id string) bool {
		disk, known := diskOf(s.Nodes.At(id))
		return known && disk.NeedsBack(snap.Size)
	})
}

// isDeploying reports whether a deployment may yet be rolled back with its data.
func isDeploying(s *state.State, system string) bool {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	return in.Outcome == state.Running
}

// FreeForSecondCopies returns how many bytes a manager must announce as free to get the second copies that no manager has room
// for; 0 if there are none.
func FreeForSecondCopies(s *state.State, node string) (free int64) {
	disk, known := diskOf(s.Nodes.At(node))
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
			free = needed // the smallest first: a larger one may be out of reach
		}
	}
	return free
}
