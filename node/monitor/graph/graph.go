// Package graph builds a human-readable graph of a system's services and dependencies, from a model or from the cluster State, without I/O. Diagrams,
// the HTML catalogue and the dashboard are all made from this graph.
package graph

import (
	"cmp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// OfModel returns the graph of a model, which need not be deployed. It lists a service's instances only if the service is pinned to nodes.
func OfModel(system string, m *config.Model) api.Graph {
	g := buildGraph(m, state.Intent{System: system})
	for _, n := range m.Nodes {
		g.Nodes = append(g.Nodes, api.GraphNode{Name: n.Name})
	}
	for i, s := range m.Services {
		pins := slices.Compact(slices.Sorted(slices.Values(m.Distribution.Pin[s.Name])))
		for _, node := range pins {
			g.Nodes = append(g.Nodes, api.GraphNode{Name: node})
			if s.Instances == len(pins) || s.All && len(s.Constraints) == 0 {
				g.Services[i].Instances = append(g.Services[i].Instances, instancesPinnedToNode(node, s)...)
			}
		}
	}
	return sortedGraph(g)
}

// instancesPinnedToNode returns a service's instances on a node to which it is pinned. One instance per core counts as one: the cores are unknown.
func instancesPinnedToNode(node string, s *config.Service) (instances []api.GraphInstance) {
	for index := range max(1, s.PerNode) {
		r := api.GraphInstance{Node: node, Reasons: []string{"the service is pinned to this node"}}
		if s.PerNode > 0 {
			r.Index = &index
		}
		instances = append(instances, r)
	}
	return instances
}

// OfState returns the graph of a deployed system, from its newest deployment request (in), that request's model m, and its current instances.
func OfState(s *state.State, in state.Intent, m *config.Model, instances []api.Instance) api.Graph {
	g := buildGraph(m, in)
	g.Generation = s.Systems.At(in.System).Generation
	index, occupied := map[string]int{}, map[string]bool{}
	for i, service := range g.Services {
		index[service.Name] = i
	}
	reasons := plan.PlacementReasons(s, in, m)
	for _, r := range instances {
		if _, ok := index[r.Service]; !ok {
			index[r.Service] = len(g.Services)
			g.Services = append(g.Services, api.GraphService{Name: r.Service, Type: r.Container, Managed: r.Managed, Obsolete: true, Attributes: []api.GraphAttribute{}})
		}
		instance := api.GraphInstance{Node: r.Node, Row: r.Row, Index: r.Index, Phase: r.Phase, Obsolete: r.Obsolete, Ports: r.Ports, Reasons: []string{}}
		for _, reason := range reasons[r.Row] {
			instance.Reasons = append(instance.Reasons, m.Redact(reason))
		}
		service := &g.Services[index[r.Service]]
		service.Instances, occupied[r.Node] = append(service.Instances, instance), true
	}
	for _, n := range s.Nodes.All() {
		if !n.Left && !n.Removed {
			g.Nodes = append(g.Nodes, api.GraphNode{Name: n.Name, Down: n.Down, Draining: n.Draining})
			delete(occupied, n.Name)
		}
	}
	for gone := range occupied {
		g.Nodes = append(g.Nodes, api.GraphNode{Name: gone, Down: true})
	}
	return sortedGraph(g)
}

// buildGraph builds the graph of a model's services and edges, after applying the scaling and undeployments in the deployment request in.
func buildGraph(m *config.Model, in state.Intent) api.Graph {
	g := api.Graph{System: in.System, Services: []api.GraphService{}, Edges: []api.GraphEdge{}, Nodes: []api.GraphNode{}}
	for _, s := range m.Services {
		if slices.Contains(in.Excluded, s.Name) {
			continue
		}
		group := strings.Join(mapToStrings(strings.Split(m.Redact(s.Group), "/"), strings.TrimSpace), "/")
		g.Services = append(g.Services, api.GraphService{Name: s.Name, Type: s.Type, Description: serviceDescription(m, s), Group: group,
			Managed: s.State != nil && s.State.Managed, Attributes: displayedServiceAttributes(m, s, in.Scaled), Instances: []api.GraphInstance{}})
		g.Edges = append(g.Edges, dependencyEdges(s)...)
	}
	g.Edges = slices.DeleteFunc(g.Edges, func(e api.GraphEdge) bool { return slices.Contains(in.Excluded, e.To) })
	return g
}

func serviceDescription(m *config.Model, s *config.Service) string {
	if s.IsMirror() {
		return "The disk with the mirrored data, on two nodes"
	}
	return strings.TrimSpace(m.Redact(s.Description))
}

// dependencyEdges returns the dependency edges of service s: one for each service that it needs and each kind of dependency.
func dependencyEdges(s *config.Service) (edges []api.GraphEdge) {
	add := func(kind api.EdgeKind, to string) *api.GraphEdge {
		i := slices.IndexFunc(edges, func(e api.GraphEdge) bool { return e.To == to && e.Kind == kind })
		if i < 0 {
			i, edges = len(edges), append(edges, api.GraphEdge{From: s.Name, To: to, Kind: kind})
		}
		return &edges[i]
	}
	for kind, links := range map[api.EdgeKind]map[string]string{api.EdgeDependsOn: s.DependsOn, api.EdgeConnectsTo: s.ConnectsTo} {
		for _, alias := range state.SortedKeys(links) {
			if links[alias] == s.Container { // being hosted inside another service implies every other kind of dependency on it
				add(api.EdgeContainer, s.Container)
				continue
			}
			e := add(kind, links[alias])
			e.All = e.All || s.UsesAll(alias)
			if alias != e.To {
				e.Aliases = append(e.Aliases, alias)
			}
		}
	}
	for _, to := range s.ActivatesAfter {
		add(api.EdgeActivatesAfter, to)
	}
	used := s.Uses
	if s.Build != nil {
		used = slices.Concat(used, s.Build.Uses)
	}
	for _, to := range used {
		add(api.EdgeUses, to)
	}
	return edges
}

func sortedGraph(g api.Graph) api.Graph {
	slices.SortFunc(g.Services, func(a, b api.GraphService) int { return cmp.Compare(a.Name, b.Name) })
	for _, s := range g.Services {
		slices.SortFunc(s.Instances, func(a, b api.GraphInstance) int {
			return cmp.Or(cmp.Compare(a.Node, b.Node), api.CompareIndexes(a.Index, b.Index), cmp.Compare(a.Row, b.Row))
		})
	}
	slices.SortFunc(g.Edges, func(a, b api.GraphEdge) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To), cmp.Compare(a.Kind, b.Kind))
	})
	slices.SortFunc(g.Nodes, func(a, b api.GraphNode) int { return cmp.Compare(a.Name, b.Name) })
	g.Nodes = slices.Compact(g.Nodes)
	return g
}
