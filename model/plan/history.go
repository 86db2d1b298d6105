package plan

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ChangesOf returns the instances that a past generation added, removed, replaced, moved and reloaded. The reasons name changed attributes, but not
// the values of commands, variables, files and settings. ok is false if State no longer stores all instances involved.
func ChangesOf(s *state.State, g state.Generation) (changes []diff.Change, ok bool) {
	if slices.ContainsFunc(slices.Concat(g.Added, g.Gone), func(key string) bool { return !s.Specs.Has(key) }) {
		return nil, false
	}
	gone := map[string][]*state.InstanceSpec{}
	for _, key := range g.Gone {
		old, _ := s.SpecAt(key, g.Base)
		gone[old.Service] = append(gone[old.Service], &old)
	}
	refilled := map[state.Slot]bool{}
	for _, key := range g.Added {
		refilled[s.Specs.Ref(key).Slot()] = true
	}
	for _, key := range g.Added {
		r, _ := s.SpecAt(key, g.Number)
		old, _ := diff.TakePredecessor(gone, r, refilled)
		changes = append(changes, diff.PastChange(s, old, r))
	}
	for _, was := range g.Reloaded {
		if r, kept := s.SpecAt(was.Instance, g.Number); kept && !slices.Contains(g.Added, r.Key) {
			old, _ := s.SpecAt(r.Key, g.Base)
			changes = append(changes, diff.ReloadChange(old, r))
		}
	}
	for _, service := range state.SortedKeys(gone) {
		for _, old := range gone[service] {
			changes = append(changes, diff.Change{Action: diff.ActStop, Service: service, Node: old.Node, Index: old.ShownIndex()})
		}
	}
	slices.SortStableFunc(changes, func(a, b diff.Change) int {
		if a.Service != b.Service {
			return cmp.Compare(a.Service, b.Service)
		}
		return cmp.Or(cmp.Compare(s.NodeName(a.Node), s.NodeName(b.Node)), cmp.Compare(diff.SiblingIndex(a), diff.SiblingIndex(b)))
	})
	base, _ := s.Generation(g.System, g.Base)
	from, _ := s.Intent(g.System, base.Intent)
	to, _ := s.Intent(g.System, g.Intent)
	NameImages(config.ParseKnown, s, changes, from, to)
	return changes, true
}
