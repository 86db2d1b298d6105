package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// ApplicationOf returns the deployed services whose data must agree with those of a service, itself too, sorted. An application
// is a Compose project, or the services of a model that dependencies join.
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
			other := dependedOn(on, s.Specs.Ref(on))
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

// StoresOf returns the instances that have the managed data of a service's application, by name. A carried database is part of its
// server.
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

// OfOneMoment returns a snapshot for each of first, which are those that some stores of a system would get alone. As far as the
// catalogue allows, they are of one cut.
func OfOneMoment(s *state.State, first []state.Snapshot) []state.Snapshot {
	stores := make([]state.Candidates, len(first))
	for i, snap := range first {
		stores[i] = state.CandidatesOf(snap, s.ComponentSnapshots(snap.CustodyKey()), 0)
	}
	return state.OfOneMoment(stores)
}
