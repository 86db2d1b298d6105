package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// keepSnapshot adds a snapshot of an instance's state to the catalogue, under the next number of its component. If its
// content equals that of the newest snapshot, only the time and the holders of that one are updated.
func keepSnapshot(s *State, r Instance, snap Snapshot, c Reports) Snapshot {
	snap.System, snap.Service, snap.Container = r.System, r.Service, r.Container
	snap.Node, snap.At = r.Node, c.At
	snap = withInitialSnapshotLocation(s, snap)
	snap.Timeline, snap.Of = s.Custody.At(r.CustodyKey()).Timeline, dataOf(s, snap.System)
	if r.Obsolete {
		snap.Of, snap.Incidental = r.Last, true
		if s.Version >= seventhRelease {
			if r.IsSaver() { // it has not run in its generation, which finds the data as an earlier one left them
				snap.Of = max(r.Last-1, 1)
			}
			snap.Before = max(snap.Before, snap.Of+1)
		}
	}
	kept := addSnapshot(s, snap)
	if r.Obsolete { // no later generation has used the data either
		recordSaved(s, kept, snap.Of, s.Systems.At(r.System).Generation)
	}
	return kept
}

func addSnapshot(s *State, snap Snapshot) Snapshot {
	if s.Version >= thirdRelease {
		snap = withEarlierVerificationResult(s, snap)
	}
	snap.Incidental = s.Version >= thirdRelease && (snap.Incidental || snap.Before > 0)
	snap.Bystander = snap.Bystander && snap.Incidental
	snap.Discarded = false // a restore has brought the data back
	snap.SecondCopy = snap.SecondCopy && snap.Incidental && s.Version >= fifthRelease
	snap.Optional = snap.Optional && snap.Incidental && s.Version >= sixthRelease
	snap.Archive = sanitizeWALArchive(s, snap.Archive)
	snap.Contents = computeSnapshotContents(s, snap)
	snap.Volume = volumeNameForSnapshots(s, snap.CustodyKey())
	snap.Cut = sanitizeSnapshotGroup(s, snap)
	clearDataLossesAfterRestore(s, snap)
	counter := snapshotCounter(snap.CustodyKey())
	n := lastSnapshotNumber(s, snap.CustodyKey())
	if last, ok := s.Snapshots.Get(SnapshotKey(snap.System, snap.Service, snap.Container, uint64(n))); ok && last.ID == snap.ID && last.Facts == snap.Facts && last.Timeline == snap.Timeline && last.Stray == snap.Stray {
		last.Checked, last.Before = snap.Checked, max(snap.Before, last.Before)
		if s.Version < seventhRelease || snap.Kind().ServesTakeOver() || !last.Kind().ServesTakeOver() { // an import does not show that the data are still the same
			last.At = snap.At
		}
		if s.Version >= thirdRelease {
			last.Server, last.Schema = snap.Server, snap.Schema
			last.Of = cmp.Or(last.Of, snap.Of) // an import has become the service's data
		}
		last.Incidental, last.Bystander = last.Incidental && snap.Incidental, last.Bystander && snap.Bystander
		last.Optional = (last.Optional || last.SecondCopy && snap.Optional) && (snap.Optional || snap.SecondCopy)
		if last.SecondCopy && !snap.SecondCopy {
			last.SecondCopy = false
			last.Why = snap.Why
		}
		if last.Worth == WorthSpare {
			last.Worth = snap.Worth
		}
		if snap.Kind().ServesTakeOver() {
			last.Contents, last.Discarded = snap.Contents, false
			last.Cut = last.Cut.extendToLaterSnapshotGroup(snap.Cut)
		}
		if last.Remote = cmp.Or(snap.Remote, last.Remote); snap.Remote == "" || slices.Contains(snap.Holders, snap.Node) {
			last.Holders = withHolder(last.Holders, snap.Node)
		}
		s.Snapshots = s.Snapshots.Set(last.Key(), last)
		return last
	}
	s.Counters = s.Counters.Set(counter, n+1)
	snap.Generation = uint64(n) + 1
	s.Snapshots = s.Snapshots.Set(snap.Key(), snap)
	for _, key := range Expired(s, snap.System, snap.Service, StatePolicy{Keep: MaxSnapshots}) {
		s.Snapshots = s.Snapshots.Delete(key) // a hard limit: the leader applies the policy much earlier
	}
	return snap
}

// setCustody stores a custody. If the data return to a snapshot, a new timeline begins with that snapshot. It is added
// to the catalogue again, so that the snapshot of the abandoned data does not count as the newest.
func setCustody(s *State, key string, c Custody, at time.Time) {
	was := s.Custody.At(key)
	putCustody(s, key, c)
	snap, ok := s.SnapshotByID(key, c.Snapshot)
	if !ok || c.Timeline == was.Timeline {
		return
	}
	if resumed := snap.Timeline == c.Timeline; resumed { // by an automatic rollback
		if newest, _ := s.NewestOwn(key, func(Snapshot) bool { return true }); s.Version < fourthRelease || newest.Generation == snap.Generation {
			return
		}
	}
	snap.Worth = ""
	snap.SecondCopy = false
	snap.Optional = false
	snap.Why, snap.At, snap.Stored = fmt.Sprintf("generation %d again", snap.Generation), at, 0
	snap.Stray, snap.Incidental, snap.Bystander = false, true, false
	snap.Archive = Archive{} // the restored data begin a chain of their own
	snap.Cut = Cut{Pause: snap.Cut.Pause}
	snap.Timeline, snap.Of, snap.Before = c.Timeline, s.Systems.At(snap.System).Generation, 0
	addSnapshot(s, snap)
}

func snapshotCounter(custodyKey string) string { return "snapshots/" + custodyKey }

// giveUpState ends a custody. The state on its node is then garbage, and the service would start with empty data.
func (t *tx) giveUpState(c GiveUpState) Result {
	key := CustodyKey(c.System, c.Service, c.Container)
	n, ok := t.s.Nodes.Get(c.Node)
	held := t.s.Custody.At(key)
	switch {
	case !ok || n.Epoch != c.Epoch || n.Down:
		return refuse(ErrEpoch, "node %s was marked down or removed since", t.s.NodeName(c.Node))
	case c.ToSnapshot != "":
		return t.replaceUndeployedDataBySnapshot(key, c)
	case len(t.s.ServiceInstances(c.System, c.Service)) > 0 || t.s.AwaitsConversion(key):
		return refuse(ErrStale, "%s is deployed", c.Service)
	case held.Node != c.Node && held.From != c.Node:
		return refuse(ErrStale, "the state of %s is not on %s any more", c.Service, n.Name)
	}
	recordDeleted(t.s, key)
	dropCustody(t.s, key)
	t.s.Drills = t.s.Drills.Delete(key)
	dropServerWideSQLRights(t.s, key)
	return Result{}
}

// OpenedGeneration returns the number of a system's newest generation whose new instances could start.
func (s *State) OpenedGeneration(system string) uint64 { return dataOf(s, system) }

// dataOf returns the generation that a system's data belong to: the newest opened one, since only that may have changed them.
func dataOf(s *State, system string) uint64 {
	g, ok := s.Generation(system, s.Systems.At(system).Generation)
	if ok && !g.Opened {
		return lastOpened(s, g)
	}
	return g.Number
}

func withHolder(holders []string, node string) []string {
	if i, held := slices.BinarySearch(holders, node); !held {
		return slices.Insert(slices.Clone(holders), i, node)
	}
	return holders
}

func withoutHolder(holders []string, node string) []string {
	return slices.DeleteFunc(slices.Clone(holders), func(id string) bool { return id == node })
}

func (t *tx) takeSnapshot(c TakeSnapshot) Result {
	snap := c.Snapshot
	n, ok := t.s.Nodes.Get(snap.Node)
	switch {
	case !ok || n.Down || n.Epoch != c.Epoch:
		return refuse(ErrEpoch, "node %s was marked down or removed since", t.s.NodeName(snap.Node))
	case snap.ID == "" || snap.System == "" || snap.Service == "" || snap.Container == "":
		return refuse(ErrInvalid, "a snapshot needs an id, a system, a service and a container")
	case !c.Foreign && t.s.Custody.At(snap.CustodyKey()).Node != snap.Node:
		return refuse(ErrStale, "the state of %s is not on %s any more", snap.Service, n.Name)
	case snap.Remote != "" && !t.s.canEvictToRemote(snap.Remote):
		return refuse(ErrStale, "remote %.80q, which has the snapshot, was removed", snap.Remote)
	case snap.Kind().IsStray() && strays(t.s, snap) >= MaxStrays:
		return refuse(ErrLimit, "%s has %d snapshots of stale copies: look at them, and drop them with isonomia gc --strays", snap.Service, MaxStrays)
	}
	snap = withInitialSnapshotLocation(t.s, snap)
	snap.Of, snap.Timeline = 0, ""
	if !c.Foreign {
		snap.Stray = false
		snap.Of, snap.Timeline = dataOf(t.s, snap.System), t.s.Custody.At(snap.CustodyKey()).Timeline
		if hasDataFromBeforeUndeploy(t.s, snap) {
			snap.Of--
		}
	}
	kept := addSnapshot(t.s, snap)
	if !c.Foreign {
		markFinalSnapshot(t.s, kept)
		if !mayHaveWritesOf(t.s, snap.CustodyKey(), snap.Before) {
			recordSaved(t.s, kept, snap.Of, snap.Before)
		}
	}
	return Result{Generation: kept.Generation, Value: kept.Key()}
}

// strays counts those of the same kind: the stale copies of many failovers must not block a restore to a time.
func strays(s *State, of Snapshot) (n int) {
	of.Archive = sanitizeWALArchive(s, of.Archive)
	for _, snap := range s.ComponentSnapshots(CustodyKey(of.System, of.Service, of.Container)) {
		if snap.Kind() == of.Kind() {
			n++
		}
	}
	return n
}

func (t *tx) holdSnapshots(c HoldSnapshots) Result {
	if _, ok := t.s.Nodes.Get(c.Node); !ok {
		return refuse(ErrUnknown, "node %s is not a member", c.Node)
	}
	for _, h := range c.Items {
		snap, ok := t.s.Snapshots.Get(h.Key)
		if !ok || snap.ID != h.ID {
			continue // dropped meanwhile
		}
		if h.Lost {
			snap.Holders = withoutHolder(snap.Holders, c.Node)
		} else {
			snap.Holders = withHolder(snap.Holders, c.Node)
		}
		t.s.Snapshots = t.s.Snapshots.Set(h.Key, snap)
	}
	return Result{}
}

// PinSnapshot keeps a snapshot from being dropped while the node with custody restores it without a deployment, as releases
// before Version 26 do. If that node's agent dies, the pin lasts until the next restore or move.
type PinSnapshot struct {
	Component string `cbor:"1,keyasint"` // key in State.Custody
	Node      string `cbor:"2,keyasint"`
	ID        string `cbor:"3,keyasint"` // "" ends the pin
}

func (PinSnapshot) command() {}

func (t *tx) pinSnapshot(c PinSnapshot) Result {
	held := t.s.Custody.At(c.Component)
	_, kept := t.s.SnapshotByID(c.Component, c.ID)
	switch {
	case t.s.Version < thirdRelease:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case held.Node == "" || held.Node != c.Node:
		return refuse(ErrStale, "the state is not on %s", t.s.NodeName(c.Node))
	case c.ID != "" && !kept:
		return refuse(ErrStale, "the snapshot has been dropped")
	}
	held.Pinned = c.ID
	putCustody(t.s, c.Component, held)
	return Result{}
}

// dropSnapshots removes snapshots from the catalogue; the holders then collect the unreferenced data. The proposer
// applies the retention policy. Apply only checks again which snapshots must always stay.
func (t *tx) dropSnapshots(c DropSnapshots) Result {
	for _, key := range c.Keys {
		snap, ok := t.s.Snapshots.Get(key)
		component := snap.CustodyKey()
		if ok && c.Undeployed && !t.s.Custody.Has(component) && len(t.s.ServiceInstances(snap.System, snap.Service)) == 0 {
			t.s.Snapshots = t.s.Snapshots.Delete(key)
			if len(t.s.ComponentSnapshots(component)) == 0 {
				t.s.Counters = t.s.Counters.Delete(snapshotCounter(component))
			}
			continue
		}
		if t.s.Version >= fourthRelease && t.s.Custody.At(component).Restores(snap) {
			continue
		}
		isDispensable := snap.Kind().IsStray() || t.s.CanDoWithout(snap)
		if isDispensable || ok && slices.Contains(Expired(t.s, snap.System, snap.Service, StatePolicy{}), key) {
			t.s.Snapshots = t.s.Snapshots.Delete(key)
		}
	}
	return Result{}
}
