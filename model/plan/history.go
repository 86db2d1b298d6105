package plan

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ChangesOf returns the instances that a generation added, removed, replaced, moved and reloaded. The reasons name attributes,
// without the values of commands, variables, files and settings. ok is false if its base is no longer kept.
func ChangesOf(s *state.State, g state.Generation) (changes []Change, ok bool) {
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
		old, _ := takePair(gone, r, refilled)
		changes = append(changes, pastChange(s, old, r))
	}
	for _, was := range g.Reloaded {
		if r, kept := s.SpecAt(was.Instance, g.Number); kept && !slices.Contains(g.Added, r.Key) {
			old, _ := s.SpecAt(r.Key, g.Base)
			changes = append(changes, reloadChange(old, r))
		}
	}
	for _, service := range state.SortedKeys(gone) {
		for _, old := range gone[service] {
			changes = append(changes, Change{Action: ActStop, Service: service, Node: old.Node, Index: old.ShownIndex()})
		}
	}
	slices.SortStableFunc(changes, func(a, b Change) int {
		if a.Service != b.Service {
			return cmp.Compare(a.Service, b.Service)
		}
		return cmp.Or(cmp.Compare(s.NodeName(a.Node), s.NodeName(b.Node)), cmp.Compare(a.index(), b.index()))
	})
	base, _ := s.Generation(g.System, g.Base)
	from, _ := s.Intent(g.System, base.Intent)
	to, _ := s.Intent(g.System, g.Intent)
	NameImages(config.ParseKnown, s, changes, from, to)
	return changes, true
}

// pastChange compares only the specs, because nodes and custodies have changed since. old may be nil.
func pastChange(s *state.State, old *state.InstanceSpec, r state.InstanceSpec) Change {
	if old == nil {
		return Change{Action: ActStart, Service: r.Service, Node: r.Node, Index: r.ShownIndex()}
	}
	c, before := Change{Action: ActRestart, Service: r.Service, Node: r.Node, Index: r.ShownIndex()}, *old
	if old.Node != r.Node {
		c.Action, c.From = ActMove, old.Node
		before.Spec.Host, before.Spec.Restarted = r.Spec.Host, r.Spec.Restarted
	}
	switch {
	case !sameJSON(old.Spec.Schema, r.Spec.Schema):
		c.Reasons = []string{"its schema changed"}
	case old.Spec.Timeline != r.Spec.Timeline:
		c.Reasons = []string{"the service continues with different data, for example from a snapshot"}
	}
	before.Spec.Timeline = r.Spec.Timeline
	dependencies := specs{}
	for _, key := range slices.Concat(old.DependsOn, r.DependsOn) {
		dependencies[key] = s.Specs.Ref(key)
	}
	c.Reasons = append(c.Reasons, new(Plan).namedDifferences(s, before, r, dependencies, dependencies)...)
	if len(c.Reasons) == 0 && c.Action == ActRestart {
		c.Reasons = []string{otherDifference}
	}
	return c
}
