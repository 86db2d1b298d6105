package api

import "slices"

// Store names a volume or database and, in a restore, the number of its snapshot.
type Store struct {
	Service    string `json:"service"`
	Generation uint64 `json:"generation,omitempty"`
}

// Stores lists additional volumes and databases of an application. Requests hold it by pointer, so that they can be compared with ==.
type Stores []Store

// All returns the list, or nil if the pointer is nil.
func (s *Stores) All() Stores {
	if s == nil {
		return nil
	}
	return *s
}

// Services returns the service names of the listed volumes and databases.
func (s *Stores) Services() (names []string) {
	for _, store := range s.All() {
		names = append(names, store.Service)
	}
	return names
}

// Except returns the list without the services of others.
func (s Stores) Except(others *Stores) Stores {
	return slices.DeleteFunc(slices.Clone(s), func(x Store) bool { return slices.Contains(others.Services(), x.Service) })
}

// ManagedStores returns the deployed services that have managed state.
func (s Status) ManagedStores() (stores Stores) {
	for _, in := range s.Instances {
		if in.Managed && !in.Obsolete && in.Container != "mirror" { // a mirrored disk only holds the data of other services
			stores = append(stores, Store{Service: in.Service})
		}
	}
	return slices.Compact(stores) // instances are sorted by service
}
