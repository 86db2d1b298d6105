package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// PublicPorts returns the ports of a manifest that the model leaves open to everybody, in the order of their keys.
func PublicPorts(m Manifest) []state.Reservation {
	public := map[string]state.Reservation{}
	for _, r := range m.Instances {
		for _, res := range instanceReservations(r) {
			if res.Resource == "ports" && !r.Closes(res.Name) && r.Spec.Sockets[res.Name] == "" {
				public[res.Key()] = res
			}
		}
	}
	return SortedValues(public)
}

// ExposureWarnings names the ports that are public although nobody said so and they have users in the cluster, and the
// closed ones that Prometheus cannot reach.
func ExposureWarnings(s *state.State, m *config.Model) (warnings []string) {
	if s.Version < state.NetworkVersion {
		return nil
	}
	used := usedInside(m)
	var open, unscraped []string
	for _, service := range m.Services {
		for _, p := range service.Ports {
			switch name := service.Name + "." + p.Name; {
			case p.Protocol == config.ProtocolUnix:
			case p.Expose == "" && (used[service.Name] || used[name]):
				open = append(open, name)
			case p.Expose == config.ExposeCluster && p.Metrics != "" && service.Network.Allow[p.Name] == nil:
				unscraped = append(unscraped, name)
			}
		}
	}
	if len(open) > 0 {
		warnings = append(warnings, fmt.Sprintf(`anybody can connect to %s, although perhaps only services in the cluster need to; set expose = "cluster" to block clients outside the cluster, or expose = "public" to confirm that the port is public`, shortList(open)))
	}
	if len(unscraped) > 0 {
		warnings = append(warnings, fmt.Sprintf("a Prometheus outside this system cannot scrape %s from another machine; add the system of that Prometheus to allow, or serve the metrics on a public port", shortList(unscraped)))
	}
	return warnings
}

// usedInside returns the services that have dependents, and as SERVICE.PORT the ports behind an ingress.
func usedInside(m *config.Model) map[string]bool {
	used := map[string]bool{}
	for _, service := range m.Services {
		for _, name := range linked(service) {
			used[name] = true
		}
	}
	for _, in := range m.Ingresses {
		for _, backend := range in.Backends() {
			used[backend.Service+"."+backend.Port] = true
		}
	}
	return used
}

// tellUnclosed returns a warning for each node that gets closed ports and cannot close them.
func (p *Plan) tellUnclosed(s *state.State, wanted specs) (warnings []string) {
	var changed []*state.InstanceSpec
	for i := range p.Added {
		changed = append(changed, &p.Added[i])
	}
	for _, w := range p.Rewires {
		changed = append(changed, wanted[w.Instance])
	}
	byNode := map[string][]string{}
	for _, r := range changed {
		for port := range r.Spec.Ports {
			for _, node := range OpenOn(s, *r, port) {
				byNode[node] = append(byNode[node], r.Service+"."+port)
			}
		}
	}
	for _, node := range state.SortedKeys(byNode) {
		slices.Sort(byNode[node])
		what := "ports, because its agent lacks root or BPF"
		if n, _ := s.NodeByName(node); n.Redirects() {
			what = "the ports of systemd units"
		}
		warnings = append(warnings, fmt.Sprintf("node %s cannot close %s, so only a firewall can block outside access to %s", node, what, shortList(slices.Compact(byNode[node]))))
	}
	return warnings
}

// OpenOn returns the sorted names of the nodes that answer on a closed port of an instance, and cannot close it.
func OpenOn(s *state.State, r state.InstanceSpec, port string) (nodes []string) {
	if !r.Closes(port) {
		return nil
	}
	if n := s.Nodes.At(r.Node); !n.Redirects() || r.Spec.Type == types.SystemdUnit {
		nodes = append(nodes, n.Name)
	}
	if r.Spec.Scopes[port] != state.PortShared {
		return nodes
	}
	for id, n := range s.Nodes.All() {
		if id != r.Node && s.IsMember(id) && !n.Redirects() {
			nodes = append(nodes, n.Name)
		}
	}
	slices.Sort(nodes)
	return nodes
}
