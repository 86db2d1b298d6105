package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// AttrClosesNodePorts is "yes" for a node that keeps containers from the ports of its own programs.
const AttrClosesNodePorts = "isonomia_closes_node_ports"

func usesHostGateway(r state.InstanceSpec) bool {
	return strings.Contains(r.Spec.Launch.Container.ExtraHosts, state.HostGateway+" ")
}

// tellHostGateways returns a warning for each container that gains access to the ports which its node closes.
func (p *Plan) tellHostGateways(s *state.State) (warnings []string) {
	for _, r := range p.Added {
		if !usesHostGateway(r) || s.Nodes.At(r.Node).Attributes[AttrClosesNodePorts] == "" {
			continue
		}
		hadAccess := slices.ContainsFunc(s.ServiceInstances(p.System, r.Service), func(old state.Instance) bool {
			return old.Node == r.Node && usesHostGateway(old.InstanceSpec)
		})
		if !hadAccess {
			warnings = append(warnings, fmt.Sprintf("%s uses host-gateway, so the service can reach the ports of the machine's own programs on %s, which that node closes to other containers",
				r.Service, s.NodeName(r.Node)))
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}
