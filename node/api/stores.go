package api

// Store names a service with managed state and, for a restore, its snapshot.
type Store struct {
	Service    string `json:"service"`
	Generation uint64 `json:"generation,omitempty"`
}

// Stores are further stores of an application. Requests hold a pointer to them, and so stay comparable.
type Stores []Store

// All returns the stores; none if the pointer is nil.
func (s *Stores) All() Stores {
	if s == nil {
		return nil
	}
	return *s
}

// Services returns their names.
func (s *Stores) Services() (names []string) {
	for _, store := range s.All() {
		names = append(names, store.Service)
	}
	return names
}
