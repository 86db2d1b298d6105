package view

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// UsedData returns, by service, those of its direct dependencies that have snapshots, sorted by name.
func UsedData(s *state.State, system string) map[string][]string {
	hasSnapshots := map[string]bool{}
	for r := range s.SystemRefs(system) {
		hasSnapshots[r.Service] = hasSnapshots[r.Service] || !r.Obsolete && r.HasSnapshots()
	}
	used := map[string][]string{}
	for r := range s.SystemRefs(system) {
		for _, on := range r.DependsOn {
			other := query.DependencyService(on, s.Specs.Ref(on))
			if at, isListed := slices.BinarySearch(used[r.Service], other); !r.Obsolete && hasSnapshots[other] && !isListed {
				used[r.Service] = slices.Insert(used[r.Service], at, other)
			}
		}
	}
	return used
}
