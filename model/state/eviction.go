package state

import (
	"cmp"
	"slices"
)

// EvictSnapshot records that a snapshot is now stored on a backup remote instead of on a node. The leader has verified it by reading it back.
type EvictSnapshot struct {
	Key    string `cbor:"1,keyasint"` // the snapshot's key in State.Snapshots
	ID     string `cbor:"2,keyasint"`
	Node   string `cbor:"3,keyasint"`
	Remote string `cbor:"4,keyasint"`
	Claim  uint64 `cbor:"5,keyasint"` // the command is refused unless Remote.Claim, the right to write to the backup remote, still has this value
}

// WriteOffSnapshots records that a backup remote has lost some snapshots. Snapshots that no node stores are then deleted from State.
type WriteOffSnapshots struct {
	Remote string   `cbor:"1,keyasint"`
	Keys   []string `cbor:"2,keyasint"`
}

func (EvictSnapshot) command()     {}
func (WriteOffSnapshots) command() {}

// OnRemote returns the snapshots that were evicted or streamed to the named backup remote.
func (s *State) OnRemote(name string) (held []Snapshot) {
	for _, snap := range s.Snapshots.Refs("") {
		if snap.Remote == name && name != "" {
			held = append(held, *snap)
		}
	}
	return held
}

// OnlyOnRemote returns the snapshots that would be lost with the named backup remote. A copy in another remote's backup does not count.
func (s *State) OnlyOnRemote(name string) (only []Snapshot) {
	held := s.AllCopies("").Where(func(x Copy) bool { return x.Kind == CopySnapshot })
	for i := range held {
		held[i].InReach = held[i].InReach || s.Version < fifthRelease // before fifthRelease, copies on down nodes counted as reachable
	}
	for _, x := range held.LostWithout(func(x Copy) bool { return x.Remote == name && x.Node == "" }) {
		only = append(only, *x.Snapshot)
	}
	slices.SortFunc(only, func(a, b Snapshot) int { return cmp.Compare(a.Key(), b.Key()) })
	return only
}

// IsAwaited reports whether a move, a restore or a failover may need the snapshot at any moment.
func (s *State) IsAwaited(snap Snapshot) bool { return s.Custody.At(snap.CustodyKey()).needs(snap) }

func (s *State) canEvictToRemote(remote string) bool {
	return s.Version >= fourthRelease && s.Remotes.Has(remote)
}

// withInitialSnapshotLocation returns a new snapshot with its location set: the remote that it was streamed to, or else its node. The node may be evicting
// identical content right now, so a remote that has that content is recorded too.
func withInitialSnapshotLocation(s *State, snap Snapshot) Snapshot {
	if snap.Holders = nil; !s.canEvictToRemote(snap.Remote) {
		same, _ := s.lastSnapshot(snap.CustodyKey(), snap.hasSameContent)
		snap.Holders, snap.Remote = []string{snap.Node}, same.Remote
	}
	return snap
}

func (t *tx) evictSnapshot(c EvictSnapshot) Result {
	snap, kept := t.s.Snapshots.Get(c.Key)
	switch r := t.s.Remotes.At(c.Remote); {
	case !t.s.canEvictToRemote(c.Remote) || !r.Writable() || r.Claim == 0 || r.Claim != c.Claim:
		return refuse(ErrStale, "the claim on remote %.80q has ended", c.Remote)
	case !kept || snap.ID != c.ID:
		return refuse(ErrStale, "the snapshot has been dropped")
	case t.s.IsAwaited(snap):
		return refuse(ErrStale, "snapshot %d of %s is being restored", snap.Generation, snap.Service)
	}
	snap.Remote, snap.Holders = c.Remote, withoutHolder(snap.Holders, c.Node)
	t.s.Snapshots = t.s.Snapshots.Set(c.Key, snap)
	return Result{}
}

func (t *tx) dropSnapshotsLostByRemote(c WriteOffSnapshots) Result {
	if !t.s.canEvictToRemote(c.Remote) {
		return refuse(ErrUnknown, "there is no remote %.80q", c.Remote)
	}
	return t.removeSnapshotsFromRemote(slices.DeleteFunc(t.s.OnRemote(c.Remote), func(snap Snapshot) bool { return !slices.Contains(c.Keys, snap.Key()) }))
}

func (t *tx) removeSnapshotsFromRemote(snaps []Snapshot) Result {
	after := t.s.Snapshots
	for _, snap := range snaps {
		switch snap.Remote = ""; {
		case slices.ContainsFunc(snap.Holders, t.s.Nodes.Has):
			after = after.Set(snap.Key(), snap)
		case t.s.Custody.At(snap.CustodyKey()).Restores(snap):
			return refuse(ErrConflict, "%s needs snapshot %d, which only that remote has: let its restore end, or restore another", snap.Service, snap.Generation)
		default:
			after = after.Delete(snap.Key())
		}
	}
	t.s.Snapshots = after
	return Result{}
}

// CanDoWithout reports whether a snapshot may be deleted even if it is the newest: it was taken automatically, nothing is about to load it, and its
// service runs on a healthy node. Apply calls it, so it is part of the log format.
func (s *State) CanDoWithout(snap Snapshot) bool {
	if !snap.SecondCopy && !snap.Optional {
		return false
	}
	held := s.Custody.At(snap.CustodyKey())
	home, member := s.Nodes.Get(held.Node)
	isSound := member && !home.Down && !home.HasBrokenDisk()
	runs := slices.ContainsFunc(s.ServiceInstances(snap.System, snap.Service), func(r Instance) bool { return r.Node == held.Node && r.Phase == Active })
	isAtIssue := slices.ContainsFunc(s.LossesOf(snap.CustodyKey()), func(l Loss) bool { return !l.Dismissed })
	return isSound && runs && !isAtIssue && !held.needs(snap)
}
