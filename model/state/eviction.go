package state

import (
	"cmp"
	"slices"
)

// EvictSnapshot makes a remote the holder of a snapshot in place of a node. The leader has read the snapshot back.
type EvictSnapshot struct {
	Key    string `cbor:"1,keyasint"` // in State.Snapshots
	ID     string `cbor:"2,keyasint"`
	Node   string `cbor:"3,keyasint"`
	Remote string `cbor:"4,keyasint"`
	Claim  uint64 `cbor:"5,keyasint"` // on the remote
}

// WriteOffSnapshots ends a remote's part in snapshots that it has lost. Those that no node has leave the catalogue.
type WriteOffSnapshots struct {
	Remote string   `cbor:"1,keyasint"`
	Keys   []string `cbor:"2,keyasint"`
}

func (EvictSnapshot) command()     {}
func (WriteOffSnapshots) command() {}

// OnRemote returns the snapshots of which a remote is a holder.
func (s *State) OnRemote(name string) (held []Snapshot) {
	for _, snap := range s.Snapshots.Refs("") {
		if snap.Remote == name && name != "" {
			held = append(held, *snap)
		}
	}
	return held
}

// OnlyOnRemote returns the snapshots that would go with a remote. Another remote's backup does not keep one in the catalogue.
func (s *State) OnlyOnRemote(name string) (only []Snapshot) {
	held := s.AllCopies("").Where(func(x Copy) bool { return x.Kind == CopySnapshot })
	for i := range held {
		held[i].InReach = held[i].InReach || s.Version < CopiesVersion // a node that was down counted then
	}
	for _, x := range held.LostWithout(func(x Copy) bool { return x.Remote == name && x.Node == "" }) {
		only = append(only, *x.Snapshot)
	}
	slices.SortFunc(only, func(a, b Snapshot) int { return cmp.Compare(a.Key(), b.Key()) })
	return only
}

// IsAwaited reports whether a move, a restore or a take-over may need a snapshot at any moment.
func (s *State) IsAwaited(snap Snapshot) bool { return s.Custody.At(snap.CustodyKey()).needs(snap) }

func (s *State) canHold(remote string) bool {
	return s.Version >= EvictionVersion && s.Remotes.Has(remote)
}

// withFirstHolder returns a new snapshot as held by the remote that it was streamed to, or else by its node. That node may just
// be evicting the same content, so a remote that has it counts too.
func withFirstHolder(s *State, snap Snapshot) Snapshot {
	if snap.Holders = nil; !s.canHold(snap.Remote) {
		same, _ := s.lastSnapshot(snap.CustodyKey(), snap.sameContent)
		snap.Holders, snap.Remote = []string{snap.Node}, same.Remote
	}
	return snap
}

func (t *tx) evictSnapshot(c EvictSnapshot) Result {
	snap, kept := t.s.Snapshots.Get(c.Key)
	switch r := t.s.Remotes.At(c.Remote); {
	case !t.s.canHold(c.Remote) || !r.Writable() || r.Claim == 0 || r.Claim != c.Claim:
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

func (t *tx) writeOffSnapshots(c WriteOffSnapshots) Result {
	if !t.s.canHold(c.Remote) {
		return refuse(ErrUnknown, "there is no remote %.80q", c.Remote)
	}
	return t.releaseFromRemote(slices.DeleteFunc(t.s.OnRemote(c.Remote), func(snap Snapshot) bool { return !slices.Contains(c.Keys, snap.Key()) }))
}

func (t *tx) releaseFromRemote(snaps []Snapshot) Result {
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
