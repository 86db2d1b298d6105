package query

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
)

// FilterServices returns the services for which the predicate such returns true.
func FilterServices(all []*config.Service, such func(*config.Service) bool) []*config.Service {
	return slices.DeleteFunc(slices.Clone(all), func(s *config.Service) bool { return !such(s) })
}

// ServiceNames returns the names of the services, in their order.
func ServiceNames(all []*config.Service) (names []string) {
	for _, s := range all {
		names = append(names, s.Name)
	}
	return names
}

// LinkedServices returns the sorted names of the services that s depends on or connects to.
func LinkedServices(s *config.Service) []string {
	names := slices.AppendSeq(slices.Collect(maps.Values(s.DependsOn)), maps.Values(s.ConnectsTo))
	slices.Sort(names)
	return slices.Compact(names)
}

// IsManaged reports whether a service has managed data, which Isonomia snapshots and moves.
func IsManaged(s *config.Service) bool { return s.State != nil && s.State.Managed }
