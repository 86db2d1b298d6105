package state

// RequiresSnapshot reports whether an update may go ahead only with a snapshot of a store: its model says so, or its data are about
// to be replaced, migrated or moved. Apply reads this.
func RequiresSnapshot(s *State, store InstanceSpec) bool {
	return s.Version < OptionalSnapshotVersion || s.Policies.At(store.System+"/"+store.Service).AtUpgrade ||
		s.Custody.At(store.CustodyKey()).leaves() || MustMove(s, store)
}

// MayEndUnsaved reports whether an instance that was stopped for its final snapshot may end without one.
func MayEndUnsaved(s *State, r Instance) bool {
	return r.Obsolete && !RequiresSnapshot(s, r.InstanceSpec)
}
