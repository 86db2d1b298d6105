package state

import "slices"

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
