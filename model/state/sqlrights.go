package state

import (
	"slices"
	"strings"
)

// confinesSQL reports whether all nodes are new enough to restrict a package's SQL scripts to the package's own database.
func (s *State) confinesSQL() bool { return s.Version >= thirdRelease }

// KeepsServerSQL reports whether a database was deployed when SQL scripts still ran with rights to the whole server, and so keeps those rights.
func (s *State) KeepsServerSQL(custodyKey string) bool {
	_, listed := slices.BinarySearch(s.Cluster.ServerSQL, custodyKey)
	return listed || !s.confinesSQL()
}

// keysOfPossibleDatabases returns the sorted State.Custody keys of everything that may be a database. The data of an undeployed service has no type, so all
// data is included.
func keysOfPossibleDatabases(s *State) (keys []string) {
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

// dropServerWideSQLRights removes a database's legacy server-wide SQL rights, so that a later database of the same name does not inherit them.
func dropServerWideSQLRights(s *State, custodyKey string) {
	if i, listed := slices.BinarySearch(s.Cluster.ServerSQL, custodyKey); listed {
		s.Cluster.ServerSQL = slices.Concat(s.Cluster.ServerSQL[:i], s.Cluster.ServerSQL[i+1:])
	}
}
