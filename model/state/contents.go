package state

// Contents records which databases or volumes are included in a snapshot of their carrier (hosting server). Since Version 11.
type Contents struct {
	// AsOf is the log index that Contents describes, or 0 if nothing is recorded. For a WAL archive, it is the index of a State that the proposer
	// read before it switched WAL segments. A database that arrived later may be only partly in the archive.
	AsOf uint64 `cbor:"1,keyasint,omitempty"`
	// Carried maps each database or volume in this snapshot to the number of its newest own snapshot that this one supersedes. Apply fills it in.
	Carried map[string]uint64 `cbor:"2,keyasint,omitempty"`
}

// IsZero reports whether c is empty, so that an empty map and a nil map have the same encoding.
func (c Contents) IsZero() bool { return c.AsOf == 0 && len(c.Carried) == 0 }

// Supersedes reports whether s, a snapshot of a whole server, has the same or newer data than dump, a snapshot of one of its databases.
func (s Snapshot) Supersedes(dump Snapshot) bool {
	if s.Contents.AsOf == 0 { // old records have no AsOf, so compare timestamps
		return !dump.At.After(s.At)
	}
	return dump.Generation <= s.Contents.Carried[dump.CustodyKey()]
}

// computeSnapshotContents returns Snapshot.Contents for a new snapshot. Except for a WAL archive, the server was stopped, so the snapshot includes
// every database that State lists.
func computeSnapshotContents(s *State, snap Snapshot) (c Contents) {
	carrier := snap.CustodyKey()
	if s.Version < fourthRelease || !snap.Kind().ServesTakeOver() {
		return c
	}
	carried := s.Carried(carrier)
	switch {
	case s.Custody.At(carrier).IsRecovered(): // State may not list all databases of a recovered server yet
	case snap.IsChain():
		c.AsOf = snap.Contents.AsOf
	case len(carried) > 0 || s.Replication.Has(carrier):
		c.AsOf = s.Index
	}
	if c.AsOf == 0 {
		return c
	}
	for _, component := range carried {
		held := s.Custody.At(component)
		if cameLater := snap.IsChain() && held.Epoch > c.AsOf; cameLater || held.Snapshot != "" {
			continue
		}
		if c.Carried == nil {
			c.Carried = map[string]uint64{}
		}
		dump, _ := s.NewestOwn(component, func(Snapshot) bool { return true })
		c.Carried[component] = dump.Generation
	}
	return c
}
