package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// MapNodes returns the name of the node of now that takes the place of each node of old, by name. given decides first, then
// equal names. The other nodes are spread evenly over those that resemble them most.
func MapNodes(old, now *state.State, given map[string]string) (map[string]string, error) {
	from, to := nodesByName(old), nodesByName(now)
	maps.DeleteFunc(to, func(_ string, n state.Node) bool { return !n.Takes() })
	if len(to) == 0 {
		return nil, fmt.Errorf("none of the %d nodes of this cluster is available to run services", now.Nodes.Len())
	}
	for _, name := range state.SortedKeys(given) {
		if _, ok := from[name]; !ok {
			return nil, fmt.Errorf("the backup has no node %q, only %s", name, strings.Join(state.SortedKeys(from), ", "))
		}
		if _, ok := to[given[name]]; !ok {
			return nil, fmt.Errorf("this cluster has no node %q that can run services, only %s", given[name], strings.Join(state.SortedKeys(to), ", "))
		}
	}
	names, load := map[string]string{}, map[string]int{}
	for name := range from {
		if heir := cmp.Or(given[name], to[name].Name); heir != "" {
			names[name] = heir
			load[heir]++
		}
	}
	heirs := SortedValues(to)
	isDedicated := func(n state.Node) bool { return len(n.Systems) > 0 }
	if open := slices.DeleteFunc(slices.Clone(heirs), isDedicated); len(open) > 0 { // a dedicated worker would refuse most systems
		heirs = open
	}
	for _, n := range SortedValues(from) {
		if names[n.Name] != "" {
			continue
		}
		heir := slices.MinFunc(heirs, func(a, b state.Node) int {
			return cmp.Or(differs(n, a, state.AttrArch)-differs(n, b, state.AttrArch), load[a.Name]-load[b.Name], distance(n, a)-distance(n, b))
		})
		names[n.Name] = heir.Name
		load[heir.Name]++
	}
	return names, nil
}

func nodesByName(s *state.State) map[string]state.Node {
	nodes := map[string]state.Node{}
	for _, n := range s.Nodes.All() {
		if !n.Removed {
			nodes[n.Name] = n
		}
	}
	return nodes
}

func differs(a, b state.Node, attribute string) int {
	if a.Attributes[attribute] == b.Attributes[attribute] {
		return 0
	}
	return 1
}

// distance counts the attributes that an operator gave to a, and that b does not share.
func distance(a, b state.Node) (count int) {
	for attribute := range a.Attributes {
		if !isAnnounced(attribute) {
			count += differs(a, b, attribute)
		}
	}
	return count
}

// transplant returns the names and attributes with which a model is read. earlier is from a recovery before this one, or nil.
func (r Recovery) transplant(earlier *state.Transplant) state.Transplant {
	earlier = cmp.Or(earlier, &state.Transplant{})
	t := state.Transplant{Backup: r.Backup, Nodes: maps.Clone(r.Nodes), Attributes: map[string]map[string]string{}}
	for name, then := range earlier.Nodes {
		t.Nodes[name] = renaming(r.Nodes).of(then)
	}
	old := SortedValues(nodesByName(r.Old))
	for name, heir := range nodesByName(r.State) {
		given := map[string]string{}
		for _, n := range old {
			if r.Nodes[n.Name] == name {
				addMissing(given, earlier.Attributes[n.Name])
				addMissing(given, n.Attributes)
			}
		}
		maps.DeleteFunc(given, func(attribute, _ string) bool { return isAnnounced(attribute) || heir.Attributes[attribute] != "" })
		if len(given) > 0 {
			t.Attributes[name] = given
		}
	}
	return t
}

// preferred returns the old instances as if they had run on their nodes' heirs, so that they keep their numbers.
func (r Recovery) preferred(old []state.InstanceSpec) []state.InstanceSpec {
	out, seen, nodes := []state.InstanceSpec{}, map[serviceOn]bool{}, nodesByName(r.State)
	for _, spec := range old {
		heir, ok := nodes[r.Nodes[r.Old.NodeName(spec.Node)]]
		spec.Node, spec.Spec.Restarted, spec.Spec.IDs = heir.ID, 0, slices.Clone(spec.Spec.IDs)
		for i, id := range spec.Spec.IDs {
			if id.Node != "" {
				spec.Spec.IDs[i].Node = heir.ID
			}
		}
		taken := slices.ContainsFunc(instanceReservations(spec), func(n state.Reservation) bool {
			return n.Scope == state.PortFixed && len(r.State.NumberHolders(n.Resource, n.Number, n.Node)) > 0
		})
		if on := (serviceOn{spec.Service, spec.Node}); ok && !taken && !seen[on] {
			out, seen[on] = append(out, spec), true
		}
	}
	return out
}
