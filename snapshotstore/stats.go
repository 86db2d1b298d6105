package snapshotstore

// Stats counts what a store holds.
type Stats struct {
	Objects int   // without the damaged ones
	Stored  int64 // their bytes, compressed
	Packs   int
	Disk    int64 // bytes of all packs
	Damaged int   // objects moved aside and not put again since
}

// Stats returns what the store holds.
func (s *Store) Stats() Stats {
	s.packs.mu.RLock()
	defer s.packs.mu.RUnlock()
	st := Stats{Packs: len(s.packs.files)}
	st.Objects, st.Stored = s.packs.index.totals()
	for _, p := range s.packs.files {
		st.Disk += p.size
	}
	for id := range s.packs.aside {
		if _, ok := s.packs.index.lookup(id); !ok {
			st.Damaged++
		}
	}
	return st
}
