package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file has what an import of a host path into a volume must know from State.

func mountsOverlapping(r state.InstanceSpec, name string) []rights.Mount {
	return slices.DeleteFunc(rights.Mounts(r.Spec.Launch), func(m rights.Mount) bool {
		return !m.Within(name) && (m.ReadOnly || !rights.IsDataPath(m.From) || !rights.IsWithin(name, m.From))
	})
}

// LastUsersOfHostPath returns, for each service of a system that has mounted a host path or a part of it, the instances that did so last.
func LastUsersOfHostPath(s *state.State, system, name string) (users []state.InstanceSpec) {
	for _, u := range (Compose{State: s, System: system}).findInstancesWithHostPaths() {
		isCurrent := s.Instances.Has(u.Key) && !s.Instances.At(u.Key).Obsolete
		hasNewer := slices.ContainsFunc(users, func(r state.InstanceSpec) bool { return r.Service == u.Service })
		if !u.failed && (isCurrent || !hasNewer) && len(mountsOverlapping(*u.InstanceSpec, name)) > 0 {
			users = append(users, *u.InstanceSpec)
		}
	}
	return users
}

// WritersOfHostPath returns the services of a system that may write to a host path because nobody has stopped them.
func WritersOfHostPath(s *state.State, system, name string) (services []string) {
	for r := range s.SystemRefs(system) {
		writes := slices.ContainsFunc(mountsOverlapping(r.InstanceSpec, name), func(m rights.Mount) bool { return !m.ReadOnly })
		if writes && (r.Phase.Alive() || !r.Obsolete && r.Halted == "" && r.Phase != state.Done) {
			services = append(services, r.Service)
		}
	}
	slices.Sort(services)
	return slices.Compact(services)
}

// UsesOfReadingHostPath returns what a system would newly use if it mounted a host path read-only, and whether other systems mount it too.
func UsesOfReadingHostPath(s *state.State, system, name string) (uses []external.NewUse, isShared bool) {
	use, others := external.Use{Kind: external.UsePath, Name: rights.CanonicalPath(name), ReadOnly: true}, externalResourcesBySystem(s)
	own := others[system]
	delete(others, system)
	if len(withoutResourcesInUse(s, system, []external.Use{use})) > 0 {
		uses = []external.NewUse{{Use: use, Systems: external.OwningSystems(use, others), ReachesAll: external.WhyReachesAll(s, use, own)}}
	}
	for _, r := range s.Instances.Refs("") {
		isShared = isShared || r.System != system && len(mountsOverlapping(r.InstanceSpec, name)) > 0
	}
	return uses, isShared
}
