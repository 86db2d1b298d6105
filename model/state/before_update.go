package state

// RequiresSnapshot reports whether an update must wait for a snapshot of a volume or database: the model demands one, or the data is about to be
// replaced, migrated or moved. Apply calls it, so it is part of the log format.
func RequiresSnapshot(s *State, store InstanceSpec) bool {
	return s.Version < sixthRelease || s.Policies.At(store.System+"/"+store.Service).AtUpgrade ||
		s.Custody.At(store.CustodyKey()).LeavesTimeline() || MustMove(s, store)
}

// MayEndUnsaved reports whether an instance that was stopped for its final snapshot may be removed although that snapshot was not taken.
func MayEndUnsaved(s *State, r Instance) bool {
	return r.Obsolete && !RequiresSnapshot(s, r.InstanceSpec)
}
