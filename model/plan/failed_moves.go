package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A node may turn out to be unable to take a service that the leader moves there, usually because the data does not fit. Nobody has asked for that
// node, so the service stays where its data is if that node accepts services again, and otherwise tries each other node once.

// FailedArrivals returns the keys of the failed instances that the leader has placed, and that have never run.
func FailedArrivals(s *state.State, system string) (keys []string) {
	if sys := s.Systems.At(system); sys.Settled != sys.Intent { // a person's deployment is rolled back instead
		return nil
	}
	for _, r := range s.InstancesIn(system, state.Failed) {
		if g, _ := s.Generation(system, r.First); g.Kind == state.KindAdapt && g.Outcome == "" && !r.Obsolete && !r.Job {
			keys = append(keys, r.Key)
		}
	}
	return keys
}

// redirectFailedMoves gives another node to each service whose data has not arrived, if it or a service beside it has failed on the new node.
func (c *composer) redirectFailedMoves() {
	all := c.in.State
	failed := FailedArrivals(all, c.in.System)
	if !c.in.Adapt || len(failed) == 0 {
		return
	}
	for _, s := range query.FilterServices(c.services, query.IsManaged) {
		r, _ := query.WantedInstance(all, c.in.System, s.Name)
		home, together := c.in.home(s), c.colocatedServices(s)
		isBeside := func(key string) bool {
			other := all.Instances.At(key)
			return other.Node == r.Node && slices.ContainsFunc(together, func(m *config.Service) bool { return m.Name == other.Service })
		}
		if r.Replicates || r.Carrier != "" || state.Abandoned(all, r) || home == r.Node || !canLeave(all, home) || !slices.ContainsFunc(failed, isBeside) {
			continue
		}
		tried := nodesTriedSinceSettled(all, c.in.System, s.Name)
		left := slices.DeleteFunc(slices.Clone(c.candidates(s)), func(id string) bool { return id != home && slices.Contains(tried, id) })
		if len(left) == 0 {
			continue
		}
		to := left[max(0, slices.Index(left, home))]
		for _, m := range together {
			c.moved[diff.MovedKey(m.Name, r.Node)] = "its move to that node failed"
			c.previous[m.Name] = []string{to}
		}
	}
}

// nodesTriedSinceSettled returns the nodes on which generations have placed a service since the last one that succeeded.
func nodesTriedSinceSettled(s *state.State, system, service string) (ids []string) {
	for g, kept := s.Generation(system, s.Systems.At(system).Generation); kept && g.Kind == state.KindAdapt && g.Outcome == ""; g, kept = s.Generation(system, g.Base) {
		for _, key := range g.Added {
			if r := s.Specs.At(key); r.Service == service {
				ids = append(ids, r.Node)
			}
		}
	}
	return ids
}
