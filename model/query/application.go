package query

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// ApplicationOf returns the sorted names of the deployed services whose data must be consistent with that of a service, including the service itself.
// An application is a whole Compose project, or the services of a model that are connected by dependencies.
func ApplicationOf(s *state.State, system, service string) []string {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	isProject := IsComposeProject(in.Source)
	joined := map[string][]string{}
	for r := range s.SystemRefs(system) {
		if r.Obsolete {
			continue
		}
		if isProject {
			joined[service] = append(joined[service], r.Service)
			continue
		}
		for _, on := range r.DependsOn {
			other := DependencyService(on, s.Specs.Ref(on))
			joined[r.Service] = append(joined[r.Service], other)
			joined[other] = append(joined[other], r.Service)
		}
	}
	members := []string{service}
	seen := map[string]bool{service: true, "": true}
	for i := 0; i < len(members); i++ {
		for _, other := range joined[members[i]] {
			if !seen[other] {
				seen[other] = true
				members = append(members, other)
			}
		}
	}
	slices.Sort(members)
	return members
}

// StoresOf returns the volumes and databases with managed data in a service's application, sorted by name. A database that is hosted in a server of
// the same system counts as part of that server.
func StoresOf(s *state.State, system, service string) (stores []state.Instance) {
	for _, name := range ApplicationOf(s, system, service) {
		for _, r := range s.ServiceInstances(system, name) {
			if r.HasSnapshots() && !r.Obsolete && r.Server() == "" {
				stores = append(stores, r)
				break
			}
		}
	}
	return stores
}

// OfOneMoment replaces the snapshots in first, one per volume or database, so that as many as possible were taken at the same moment.
func OfOneMoment(s *state.State, first []state.Snapshot) []state.Snapshot {
	stores := make([]state.Candidates, len(first))
	for i, snap := range first {
		stores[i] = state.CandidatesOf(snap, s.ComponentSnapshots(snap.CustodyKey()), 0)
	}
	return s.OfOneMoment(stores)
}
