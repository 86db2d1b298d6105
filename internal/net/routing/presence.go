package routing

import (
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Presence says where the service with a virtual address runs. A container's gateway answers pings to that address by it.
type Presence struct {
	Address netip.Addr `json:"address"`
	// Containers has the keys of the service's containers on this node. The keeper knows whether they run.
	Containers []string `json:"containers,omitempty"`
	// Nodes has the ids of the nodes on which State has another of its instances running.
	Nodes []string `json:"nodes,omitempty"`
	// Systems and Apart say who may reach some port of the service, as in Redirect.
	Systems Systems  `json:"systems,omitempty"`
	Apart   []string `json:"apart,omitempty"`
}

// addPresence notes where the instances of a name run, if any does. routes are those of the name.
func (b *builder) addPresence(name Name, instances []*state.Instance, routes []Route) {
	p := Presence{Address: name.Address}
	for _, r := range instances {
		switch {
		case r.Node == b.local.Node && hasOwnNetwork(r):
			p.Containers = append(p.Containers, r.Key)
		case r.Phase == state.Starting || r.Answers():
			p.Nodes = withName(p.Nodes, r.Node)
		}
	}
	if len(p.Containers)+len(p.Nodes) == 0 {
		return
	}
	if !slices.ContainsFunc(routes, func(r Route) bool { return len(r.Systems) == 0 }) {
		for _, r := range routes {
			for _, system := range r.Systems {
				p.Systems = withName(p.Systems, system)
			}
		}
	}
	p.Apart = b.apart(instances, AnyPort)
	b.table.Presences = append(b.table.Presences, p)
}

// LivePresences returns the Presences without the nodes that are down or do not answer.
func (t Table) LivePresences() []Presence {
	isSilent := func(node string) bool { return t.Peers[node].Down || t.Peers[node].Unreachable }
	live := slices.Clone(t.Presences)
	for i, p := range live {
		live[i].Nodes = slices.DeleteFunc(slices.Clone(p.Nodes), isSilent)
	}
	return live
}

// hasContainers reports whether a node has a container among its instances.
func hasContainers(s *state.State, node string) bool {
	for _, r := range s.Instances.Refs(node + "/") {
		if hasOwnNetwork(r) {
			return true
		}
	}
	return false
}
