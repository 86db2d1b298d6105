package diff

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func (p *Plan) unclosablePortWarnings(s *state.State, wanted instanceSpecsByKey) (warnings []string) {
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
		warnings = append(warnings, fmt.Sprintf("node %s cannot close %s, so only a firewall can block outside access to %s", node, what, query.ShortList(slices.Compact(byNode[node]))))
	}
	return warnings
}

// OpenOn returns the sorted names of the nodes on which an instance's cluster-only port is open to all, because they cannot block access to it.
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

func usesHostGateway(r state.InstanceSpec) bool {
	return strings.Contains(r.Spec.Launch.Container.ExtraHosts, state.HostGateway+" ")
}

func (p *Plan) hostGatewayNotes(s *state.State) (notes []string) {
	for _, r := range p.Added {
		if !usesHostGateway(r) {
			continue
		}
		hadAccess := slices.ContainsFunc(s.ServiceInstances(p.System, r.Service), func(old state.Instance) bool {
			return old.Node == r.Node && usesHostGateway(old.InstanceSpec)
		})
		if !hadAccess {
			notes = append(notes, fmt.Sprintf("%s uses host-gateway, so the service can reach the ports of the machine's own programs on %s, even if a firewall blocks them",
				r.Service, s.NodeName(r.Node)))
		}
	}
	slices.Sort(notes)
	return slices.Compact(notes)
}
