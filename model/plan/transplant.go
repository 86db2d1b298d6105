package plan

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// transplanting returns a parser whose models are read as t says. t may be nil.
func transplanting(parse config.Parser, t *state.Transplant) config.Parser {
	return func(src state.Source) (*config.Model, config.Diagnostics) {
		m, diags := parse(src)
		if m != nil && t != nil {
			m = transplanted(m, *t)
		}
		return m, diags
	}
}

// transplanted returns a copy of a model with the names of this cluster's nodes, and without the waived rules.
func transplanted(m *config.Model, t state.Transplant) *config.Model {
	out, names := *m, renaming(t.Nodes)
	out.Nodes = SortedValues(names.decls(m.Nodes))
	out.Inventory = names.decls(SortedValues(m.Inventory))
	for _, d := range out.Inventory { // an exported inventory also describes the old hardware
		maps.DeleteFunc(d.Properties, func(name, _ string) bool { return isAnnounced(name) })
	}
	for name, attributes := range t.Attributes {
		out.Inventory[name] = mergeDecl(out.Inventory[name], &config.NodeDecl{Properties: attributes}, name)
	}
	out.IDs = map[string]config.IDRanges{}
	for resource, r := range m.IDs {
		r.Nodes, r.LastOn = renameKeys(names, r.Nodes), renameKeys(names, r.LastOn)
		out.IDs[resource] = r
	}
	out.Distribution.Pin = map[string][]string{}
	for service, pins := range m.Distribution.Pin {
		out.Distribution.Pin[service] = names.all(pins)
	}
	out.Ingresses = slices.Clone(m.Ingresses)
	for i, in := range m.Ingresses {
		out.Ingresses[i].Nodes = names.all(in.Nodes)
	}
	out.Services = nil
	for _, s := range m.Services {
		out.Services = append(out.Services, new(*s))
	}
	for _, w := range t.Waived {
		waive(&out, w)
	}
	return &out
}

// isAnnounced reports whether agents find the value of an attribute by themselves.
func isAnnounced(attribute string) bool {
	return slices.Contains(state.FactNames(), attribute) || attribute == state.AttrLacks || strings.HasPrefix(attribute, "isonomia_")
}

func waive(m *config.Model, w state.Waiver) {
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

// renaming is Transplant.Nodes.
type renaming map[string]string

func (r renaming) of(name string) string { return cmp.Or(r[name], name) }

func (r renaming) all(names []string) (out []string) {
	for _, name := range names {
		if !slices.Contains(out, r.of(name)) {
			out = append(out, r.of(name))
		}
	}
	return out
}

func renameKeys[V any](r renaming, byNode map[string]V) map[string]V {
	out := map[string]V{}
	for _, name := range slices.Backward(state.SortedKeys(byNode)) {
		out[r.of(name)] = byNode[name]
	}
	return out
}

// decls returns copies by their new names. Where several become one, the first has the last word.
func (r renaming) decls(all []*config.NodeDecl) map[string]*config.NodeDecl {
	out := map[string]*config.NodeDecl{}
	for _, d := range all {
		name := r.of(d.Name)
		out[name] = mergeDecl(out[name], d, name)
	}
	return out
}

// mergeDecl adds what into lacks. into may be nil.
func mergeDecl(into, from *config.NodeDecl, name string) *config.NodeDecl {
	if into == nil {
		into = &config.NodeDecl{Name: name, Properties: map[string]string{}, Containers: map[string]map[string]string{}, Range: from.Range}
	}
	addMissing(into.Properties, from.Properties)
	addMissing(into.Containers, from.Containers)
	return into
}

func addMissing[V any](into, from map[string]V) {
	for key, value := range from {
		if _, has := into[key]; !has {
			into[key] = value
		}
	}
}

// stoppedUnplaced returns Compose.Halt for the services of Transplant.Stopped that still have no instance.
func stoppedUnplaced(s *state.State, in state.Intent) map[string]bool {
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
