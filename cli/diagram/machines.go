package diagram

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// nodeNameIfNoInstances is the name of the pseudo-node under which the diagram shows services that have no instances.
const nodeNameIfNoInstances = ""

// ByMachine returns a diagram with a frame for each node, and a box for each service on it. An arrow points to the dependency on the same node if
// there is one, as the connection does, and otherwise to every instance.
func ByMachine(g api.Graph) Diagram {
	d, on, nodesOf := emptyDiagram(g), map[string][]Box{}, map[string][]string{}
	for _, s := range g.Services {
		instances := OnePerNode(s)
		if len(instances) == 0 {
			instances = []api.GraphInstance{{Node: nodeNameIfNoInstances}}
		}
		for _, r := range instances {
			on[r.Node], nodesOf[s.Name] = append(on[r.Node], instanceBox(s, r)), append(nodesOf[s.Name], r.Node)
		}
	}
	for _, n := range append(slices.Clone(g.Nodes), api.GraphNode{Name: nodeNameIfNoInstances}) {
		if len(on[n.Name]) == 0 && n.Name != nodeNameIfNoInstances {
			on[n.Name] = []Box{{ID: instanceID("", n.Name), Note: "no services", Shape: ShapeRemark}}
		}
		for _, b := range on[n.Name] {
			b.Frames, b.Broken = []string{NodeTitle(n)}, b.Broken || n.Down
			d.Boxes = append(d.Boxes, b)
		}
	}
	for _, e := range g.Edges {
		for _, from := range nodesOf[e.From] {
			targets := nodesOf[e.To]
			if !e.All && e.Kind != api.EdgeActivatesAfter && slices.Contains(targets, from) {
				targets = []string{from}
			}
			for _, to := range targets {
				d.Arrows = append(d.Arrows, Arrow{instanceID(e.From, from), instanceID(e.To, to), e.Kind})
			}
		}
	}
	return d
}

// OnePerNode returns one representative instance of a service per node. It prefers current instances to obsolete ones, and then failed ones.
func OnePerNode(s api.GraphService) (instances []api.GraphInstance) {
	for _, r := range s.Instances {
		if last := len(instances) - 1; last < 0 || instances[last].Node != r.Node {
			instances = append(instances, r)
		} else if was := instances[last]; !r.Obsolete && (was.Obsolete || !hasFailed(was)) {
			instances[last] = r
		}
	}
	return instances
}

// CountOn returns the number of a service's current (not obsolete) instances on a node.
func CountOn(s api.GraphService, node string) (n int) {
	for _, r := range s.Instances {
		if r.Node == node && !r.Obsolete {
			n++
		}
	}
	return n
}

// NodeTitle returns a node's name, with a note if the node is down or drained.
func NodeTitle(n api.GraphNode) string {
	switch {
	case n.Name == nodeNameIfNoInstances:
		return "not placed"
	case n.Down:
		return n.Name + " (down)"
	case n.Draining:
		return n.Name + " (drained)"
	}
	return n.Name
}

func instanceID(service, node string) string { return ServiceID(service) + "@" + ServiceID(node) }

func instanceBox(s api.GraphService, r api.GraphInstance) Box {
	b := Box{ID: instanceID(s.Name, r.Node), Title: Title(s), Note: cmp.Or(s.ShownType, s.Type), Shape: ShapeOf(s), Outside: r.Obsolete, Broken: hasFailed(r)}
	if n := CountOn(s, r.Node); n > 1 {
		b.Note += fmt.Sprintf(" × %d", n)
	}
	if r.Phase != "" && r.Phase != string(state.Active) {
		b.Note += ", " + r.Phase
	}
	return b
}
