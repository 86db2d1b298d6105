package state

// Contents says which carried states are in a snapshot of their carrier. Since Version 11.
type Contents struct {
	// AsOf is a log index; 0: nothing is recorded. The proposer of a chain gives that of a State which it read before it cut
	// the WAL. A database that arrived later may be in the chain only in part.
	AsOf uint64 `cbor:"1,keyasint,omitempty"`
	// Carried has, by component, the last generation of its own snapshots that this one supersedes. Apply fills it in.
	Carried map[string]uint64 `cbor:"2,keyasint,omitempty"`
}

// IsZero lets an empty map be encoded like none.
func (c Contents) IsZero() bool { return c.AsOf == 0 && len(c.Carried) == 0 }

// Supersedes reports whether a carrier's snapshot has the data of a carried state's snapshot, or newer ones.
func (s Snapshot) Supersedes(dump Snapshot) bool {
	if s.Contents.AsOf == 0 { // older records have only their clocks
		return !dump.At.After(s.At)
	}
	return dump.Generation <= s.Contents.Carried[dump.CustodyKey()]
}

// contentsOf returns the contents of a snapshot that enters the catalogue. Unless it is a chain, its server does not run, and so
// has all that State says.
func contentsOf(s *State, snap Snapshot) (c Contents) {
	carrier := snap.CustodyKey()
	if s.Version < ContentsVersion || !snap.Kind().ServesTakeOver() {
		return c
	}
	carried := s.Carried(carrier)
	switch {
	case s.Custody.At(carrier).IsRecovered(): // State may not have all its databases yet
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
