package transplant

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Parser wraps parse, so that each parsed model is adapted to the recovering cluster as t says. A nil t changes nothing.
func Parser(parse config.Parser, t *state.Transplant) config.Parser {
	return func(src state.Source) (*config.Model, config.Diagnostics) {
		m, diags := parse(src)
		if m != nil && t != nil {
			m = Model(m, *t)
		}
		return m, diags
	}
}

// Model returns a copy of a recovered model that uses the names of this cluster's nodes, and lacks the placement rules that t waives.
func Model(m *config.Model, t state.Transplant) *config.Model {
	out, names := *m, NodeMapping(t.Nodes)
	out.Nodes = query.SortedValues(names.renameNodeDecls(m.Nodes))
	out.Inventory = names.renameNodeDecls(query.SortedValues(m.Inventory))
	for _, d := range out.Inventory { // An exported inventory also describes the old hardware, which no longer applies.
		maps.DeleteFunc(d.Properties, func(name, _ string) bool { return IsAnnounced(name) })
	}
	for name, attributes := range t.Attributes {
		out.Inventory[name] = mergeNodeDecl(out.Inventory[name], &config.NodeDecl{Properties: attributes}, name)
	}
	out.IDs = map[string]config.IDRanges{}
	for resource, r := range m.IDs {
		r.Nodes, r.LastOn = renameNodeKeys(names, r.Nodes), renameNodeKeys(names, r.LastOn)
		out.IDs[resource] = r
	}
	out.Distribution.Pin = map[string][]string{}
	for service, pins := range m.Distribution.Pin {
		out.Distribution.Pin[service] = names.renameAll(pins)
	}
	out.Ingresses = slices.Clone(m.Ingresses)
	for i, in := range m.Ingresses {
		out.Ingresses[i].Nodes = names.renameAll(in.Nodes)
	}
	out.Services = nil
	for _, s := range m.Services {
		out.Services = append(out.Services, new(*s))
	}
	for _, w := range t.Waived {
		removeWaivedPlacementRule(&out, w)
	}
	return &out
}

// IsAnnounced reports whether agents detect the value of a node attribute themselves, rather than an operator setting it.
func IsAnnounced(attribute string) bool {
	return slices.Contains(state.FactNames(), attribute) || attribute == state.AttrLacks || strings.HasPrefix(attribute, "isonomia_")
}

func removeWaivedPlacementRule(m *config.Model, w state.Waiver) {
	s := m.Service(w.Service)
	if s == nil {
		return
	}
	switch w.Rule {
	case state.RulePin:
		delete(m.Distribution.Pin, s.Name)
	case state.RuleConstraint:
		s.Constraints, s.Distinct = nil, nil
	case state.RuleAntiAffinity:
		s.Apart = nil
	case state.RuleMirror:
		*m = *m.WithoutMirror()
	case state.RuleResources:
		s.Needs = nil
	}
}

// NodeMapping maps the node names of a backup to the names of the nodes that replace them, as in state.Transplant.Nodes.
type NodeMapping map[string]string

// Lookup returns the new name of a node, which is the old name if the node is not mapped.
func (r NodeMapping) Lookup(name string) string { return cmp.Or(r[name], name) }

func (r NodeMapping) renameAll(names []string) (out []string) {
	for _, name := range names {
		if !slices.Contains(out, r.Lookup(name)) {
			out = append(out, r.Lookup(name))
		}
	}
	return out
}

func renameNodeKeys[V any](r NodeMapping, byNode map[string]V) map[string]V {
	out := map[string]V{}
	for _, name := range slices.Backward(state.SortedKeys(byNode)) {
		out[r.Lookup(name)] = byNode[name]
	}
	return out
}

// renameNodeDecls returns copies of node declarations by their new names. If several are merged into one node, the first one's values win.
func (r NodeMapping) renameNodeDecls(all []*config.NodeDecl) map[string]*config.NodeDecl {
	out := map[string]*config.NodeDecl{}
	for _, d := range all {
		name := r.Lookup(d.Name)
		out[name] = mergeNodeDecl(out[name], d, name)
	}
	return out
}

// mergeNodeDecl copies the properties and database servers (containers) that the declaration into lacks from another one. into may be nil.
func mergeNodeDecl(into, from *config.NodeDecl, name string) *config.NodeDecl {
	if into == nil {
		into = &config.NodeDecl{Name: name, Properties: map[string]string{}, Containers: map[string]map[string]string{}, Range: from.Range}
	}
	AddMissing(into.Properties, from.Properties)
	AddMissing(into.Containers, from.Containers)
	return into
}

// AddMissing copies the entries of one map to another, without overwriting existing keys.
func AddMissing[V any](into, from map[string]V) {
	for key, value := range from {
		if _, has := into[key]; !has {
			into[key] = value
		}
	}
}

// StoppedUnplaced returns the services that a recovery left stopped and that still have no instance, in the form of Compose.Halt.
func StoppedUnplaced(s *state.State, in state.Intent) map[string]bool {
	if in.Source.Transplant == nil {
		return nil
	}
	halt := map[string]bool{}
	for _, service := range in.Source.Transplant.Stopped {
		if len(s.ServiceInstances(in.System, service)) == 0 {
			halt[service] = true
		}
	}
	return halt
}

// MapNodes maps the name of each node in a backup's State, old, to the name of its replacement in now. The user's choices in given come first, then
// equal names. The remaining nodes are spread evenly over the most similar nodes.
func MapNodes(old, now *state.State, given map[string]string) (map[string]string, error) {
	from, to := NodesByName(old), NodesByName(now)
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
	heirs := query.SortedValues(to)
	isDedicated := func(n state.Node) bool { return len(n.Systems) > 0 }
	if open := slices.DeleteFunc(slices.Clone(heirs), isDedicated); len(open) > 0 { // A worker that is dedicated to some systems would refuse all others.
		heirs = open
	}
	for _, n := range query.SortedValues(from) {
		if names[n.Name] != "" {
			continue
		}
		heir := slices.MinFunc(heirs, func(a, b state.Node) int {
			return cmp.Or(query.AttributeDistance(n, a, state.AttrArch)-query.AttributeDistance(n, b, state.AttrArch), load[a.Name]-load[b.Name], countDifferingAttributes(n, a)-countDifferingAttributes(n, b))
		})
		names[n.Name] = heir.Name
		load[heir.Name]++
	}
	return names, nil
}

// NodesByName returns the nodes that have not been removed, by name.
func NodesByName(s *state.State) map[string]state.Node {
	nodes := map[string]state.Node{}
	for _, n := range s.Nodes.All() {
		if !n.Removed {
			nodes[n.Name] = n
		}
	}
	return nodes
}

// countDifferingAttributes counts the attributes that an operator set on node a, and in which node b differs.
func countDifferingAttributes(a, b state.Node) (count int) {
	for attribute := range a.Attributes {
		if !IsAnnounced(attribute) {
			count += query.AttributeDistance(a, b, attribute)
		}
	}
	return count
}
