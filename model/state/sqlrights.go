package state

import (
	"slices"
	"strings"
)

// ConfinesSQL reports whether all members can confine a package's SQL to its database.
func (s *State) ConfinesSQL() bool { return s.Version >= sqlRightsVersion }

// KeepsServerSQL reports whether a component was deployed when a package's SQL still had the whole server.
func (s *State) KeepsServerSQL(custodyKey string) bool {
	_, listed := slices.BinarySearch(s.Cluster.ServerSQL, custodyKey)
	return listed || !s.ConfinesSQL()
}

// existingDatabases returns the sorted custody keys of the components that may be databases. The state of an undeployed
// service has no type, so every state counts.
func existingDatabases(s *State) (keys []string) {
	for key := range s.Custody.All() {
		keys = append(keys, key)
	}
	for _, r := range s.Instances.All() {
		if strings.HasSuffix(r.Spec.Type, "-database") {
			keys = append(keys, r.CustodyKey())
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// forgetServerSQL makes a later component of the same name count as new.
func forgetServerSQL(s *State, custodyKey string) {
	if i, listed := slices.BinarySearch(s.Cluster.ServerSQL, custodyKey); listed {
		s.Cluster.ServerSQL = slices.Concat(s.Cluster.ServerSQL[:i], s.Cluster.ServerSQL[i+1:])
	}
}
