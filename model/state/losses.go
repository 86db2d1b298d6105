package state

import (
	"fmt"
	"slices"
	"time"
)

// Loss records that a service has gone on without the files on a node, which may have had newer writes. It lasts until those
// files prove to have none, or else until they are dealt with and a person has dismissed it. Since Version 17.
type Loss struct {
	Component string    `cbor:"1,keyasint"`
	Index     uint64    `cbor:"2,keyasint"` // of the take-over in the log
	Node      string    `cbor:"3,keyasint"`
	At        time.Time `cbor:"4,keyasint,omitzero"` // of the take-over; zero for a promotion
	// Base is the id of the snapshot from which the service went on, and Since the time of its data.
	Base  string    `cbor:"5,keyasint,omitempty"`
	Since time.Time `cbor:"6,keyasint,omitzero"`
	// Clean says that the node had saved just those data when it shut down. It compares them all the same once it is back.
	Clean bool `cbor:"7,keyasint,omitempty"`
	// Stray is the generation of the snapshot in which the files are saved. Gone says that they never will be.
	Stray uint64 `cbor:"8,keyasint,omitempty"`
	Gone  bool   `cbor:"9,keyasint,omitempty"`

	Dismissed bool `cbor:"10,keyasint,omitempty"`
}

// Key orders losses by component and age.
func (l Loss) Key() string { return fmt.Sprintf("%s/%020d", l.Component, l.Index) }

// AwaitsCopy reports whether the node has yet to save its files.
func (l Loss) AwaitsCopy() bool { return l.Stray == 0 && !l.Gone }

// StrayWorth says what is known of the writes in a stray snapshot.
type StrayWorth string

// Values of StrayWorth. "" says that it may have writes of its own.
const (
	WorthSpare       StrayWorth = "spare"        // it has no acknowledged write of its own
	WorthLostCommits StrayWorth = "lost commits" // a replica had commits that its primary had lost
)

// SettleLoss says what a node has found in the files that a take-over has left there.
type SettleLoss struct {
	Key  string `cbor:"1,keyasint"` // in State.Losses
	Node string `cbor:"2,keyasint"`
	// Snapshot is the id of the snapshot that has them; "": there are none.
	Snapshot string `cbor:"3,keyasint,omitempty"`
}

// DismissLoss says that a person knows of a loss. No copy goes by it.
type DismissLoss struct {
	Key string `cbor:"1,keyasint"`
}

// StartEmpty lets a service begin anew whose data are lost. If a copy is still being tried, it only makes them lost: what that
// has left on a node must be cleared away before a second one. Since Version 22 it also ends a custody for which IsOnlyStored holds.
type StartEmpty struct {
	Component string `cbor:"1,keyasint"`
	Epoch     uint64 `cbor:"2,keyasint"` // of the custody
}

func (SettleLoss) command()  {}
func (DismissLoss) command() {}
func (StartEmpty) command()  {}

// LossesOf returns the losses of a component, the oldest first.
func (s *State) LossesOf(component string) (losses []Loss) {
	for _, l := range s.Losses.Prefix(component + "/") {
		losses = append(losses, l)
	}
	return losses
}

// AwaitedLoss returns the loss for which a node has yet to save its files.
func (s *State) AwaitedLoss(component, node string) (Loss, bool) {
	for _, l := range s.LossesOf(component) {
		if l.Node == node && l.AwaitsCopy() {
			return l, true
		}
	}
	return Loss{}, false
}

// IsLost reports whether a component's data went with a node, and nothing has taken their place. Its service waits.
func (s *State) IsLost(component string) bool {
	held := s.Custody.At(component)
	return held.LostWith != "" && !s.Copies(component).Reaches(held.Snapshot)
}

// noteLoss records that a component goes on without a node's files, from a snapshot if base has an id.
func (t *tx) noteLoss(component, node string, base Snapshot, at time.Time) {
	if t.s.Version < CopiesVersion {
		return
	}
	l, known := t.s.AwaitedLoss(component, node)
	if !known {
		l = Loss{Component: component, Index: t.index, Node: node, At: at, Gone: !t.s.Nodes.Has(node)}
	}
	putLoss(t.s, l.basedOn(t.s, base))
	if all := t.s.LossesOf(component); len(all) > maxLosses {
		t.s.Losses = t.s.Losses.Delete(all[0].Key())
	}
}

func (l Loss) basedOn(s *State, base Snapshot) Loss {
	l.Base = base.ID
	l.Since = base.At
	l.Clean = s.Nodes.At(l.Node).Saved[l.Component] == base.Key()
	return l
}

// rebaseLoss follows a take-over that tries another snapshot.
func (t *tx) rebaseLoss(a Attempt, base Snapshot) {
	for _, l := range t.s.LossesOf(base.CustodyKey()) {
		if l.Node == a.From && l.At.Equal(a.At) {
			putLoss(t.s, l.basedOn(t.s, base))
			return
		}
	}
	if a.From != "" && base.Generation != a.First {
		t.noteLoss(base.CustodyKey(), a.From, base, a.At)
	}
}

// putLoss stores a loss, or forgets it if nothing is left to do or to tell.
func putLoss(s *State, l Loss) {
	needsNobody := l.Dismissed || l.Clean
	if needsNobody && !l.AwaitsCopy() {
		s.Losses = s.Losses.Delete(l.Key())
		return
	}
	s.Losses = s.Losses.Set(l.Key(), l)
}

// forgetLoss follows a node that goes on with its files after all.
func forgetLoss(s *State, component, node string) {
	if l, awaited := s.AwaitedLoss(component, node); awaited {
		s.Losses = s.Losses.Delete(l.Key())
	}
}

// endLossesIn ends the losses whose stray has become the service's data, by a restore.
func endLossesIn(s *State, snap Snapshot) {
	for _, l := range s.LossesOf(snap.CustodyKey()) {
		stray := s.Snapshots.At(SnapshotKey(snap.System, snap.Service, snap.Container, l.Stray))
		if stray.ID == snap.ID && snap.Kind().ServesTakeOver() {
			s.Losses = s.Losses.Delete(l.Key())
		}
	}
}

// followLosses runs after each command. It notes files that can no longer be saved, and ends losses whose stray a person has dropped.
func (t *tx) followLosses() {
	for _, l := range t.s.Losses.All() {
		system, service, container := SplitCustodyKey(l.Component)
		replica, _ := t.s.Replication.At(l.Component).Replica(l.Node)
		replaced := t.s.Custody.At(l.Component).Node == l.Node || replica.Status == Sync
		switch {
		case l.AwaitsCopy() && (replaced || !t.s.Nodes.Has(l.Node)):
			l.Gone = true
		case l.Stray != 0 && !t.s.Snapshots.Has(SnapshotKey(system, service, container, l.Stray)):
			l.Dismissed = true
		default:
			continue
		}
		putLoss(t.s, l)
	}
}

func (t *tx) settleLoss(c SettleLoss) Result {
	l := t.s.Losses.At(c.Key)
	if l.Node != c.Node || l.Node == "" || !l.AwaitsCopy() {
		return Result{} // a duplicate
	}
	snap, listed := t.s.SnapshotByID(l.Component, c.Snapshot)
	switch {
	case c.Snapshot == "":
		l.Gone = true
	case c.Snapshot == l.Base:
		t.s.Losses = t.s.Losses.Delete(c.Key)
		return Result{}
	case !listed:
		return refuse(ErrStale, "the snapshot has been dropped")
	default:
		l.Stray = asLastingStray(t.s, snap).Generation
		l.Clean = false
	}
	putLoss(t.s, l)
	return Result{Generation: l.Stray}
}

// asLastingStray returns an entry for a snapshot's data that no retention drops.
func asLastingStray(s *State, snap Snapshot) Snapshot {
	if snap.Kind() == SnapshotSalvaged {
		snap.Worth = ""
		s.Snapshots = s.Snapshots.Set(snap.Key(), snap)
		return snap
	}
	snap.Why = fmt.Sprintf("snapshot %d, which a take-over went without", snap.Generation)
	snap.Stray = true
	snap.Stored = 0
	snap.Archive = Archive{}
	return addSnapshot(s, snap)
}

func (t *tx) dismissLoss(c DismissLoss) Result {
	if l, known := t.s.Losses.Get(c.Key); known {
		l.Dismissed = true
		putLoss(t.s, l)
	}
	return Result{}
}

// CanStartEmpty reports whether a component's data are lost, or the copy fails that was to replace those of a removed node.
func (s *State) CanStartEmpty(component string) bool {
	held := s.Custody.At(component)
	system, service, _ := SplitCustodyKey(component)
	mayHaveLoaded := func(r Instance) bool { return r.Phase == Restoring || r.Phase == Restored || r.Phase == Starting }
	if s.Version < CopiesVersion || slices.ContainsFunc(s.ServiceInstances(system, service), mayHaveLoaded) {
		return false
	}
	copyFails := held.TakingOver() && held.Attempt.Failed && s.Removed.Has(held.Attempt.From)
	return s.IsLost(component) || copyFails
}

func (t *tx) startEmpty(c StartEmpty) Result {
	isOnlyStored := t.s.IsOnlyStored(c.Component)
	if !t.s.CanStartEmpty(c.Component) && !isOnlyStored || t.s.Custody.At(c.Component).Epoch != c.Epoch {
		return refuse(ErrStale, "those data are not lost any more")
	}
	if held := t.s.Custody.At(c.Component); !t.s.IsLost(c.Component) && !isOnlyStored {
		dropTimeline(t.s, c.Component, held.Timeline)
		putCustody(t.s, c.Component, Custody{LostWith: held.Attempt.From, Epoch: t.index, Timeline: held.Attempt.OldTimeline})
		return Result{}
	}
	for _, database := range t.s.Carried(c.Component) {
		if !t.s.hasOwnCopy(database) {
			dropCustody(t.s, database)
		}
	}
	dropCustody(t.s, c.Component)
	t.s.Drills = t.s.Drills.Delete(c.Component)
	if isOnlyStored {
		forgetServerSQL(t.s, c.Component)
	}
	return Result{}
}
