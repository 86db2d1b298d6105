package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// checkNetworkVersion refuses a model that an older member could not compose again as the leader.
func (c *composer) checkNetworkVersion() {
	if a := c.in.Model.NetworkAttribute; a.Name != "" && !c.in.Adapt && c.in.State.Version < state.NetworkVersion {
		c.fail(a.Range, fmt.Sprintf("the model has %s, which not all nodes support yet", a.Name), upgradeHint)
	}
}

// rewire records what changes in the network of an instance that stays.
func (p *Plan) rewire(old, r state.InstanceSpec) {
	if sameJSON(old.Network, r.Network) && (len(r.Follows) == 0 || slices.Equal(old.DependsOn, r.DependsOn)) {
		return
	}
	p.Rewires = append(p.Rewires, state.Rewire{Instance: r.Key, Network: r.Network, DependsOn: r.DependsOn})
	if reasons := networkChanges(old, r); len(reasons) > 0 {
		p.Changes = append(p.Changes, Change{Action: ActChange, Service: r.Service, Node: r.Node, Index: r.ShownIndex(), Reasons: reasons})
	}
}

func networkChanges(old, r state.InstanceSpec) (reasons []string) {
	for _, port := range state.SortedKeys(r.Spec.Ports) {
		switch systems := r.Admitted(port); {
		case old.Spec.Ports[port] == 0 || slices.Equal(old.Admitted(port), systems):
		case systems == nil:
			reasons = append(reasons, fmt.Sprintf("port %s becomes public", port))
		default:
			reasons = append(reasons, fmt.Sprintf("port %s admits only the services of %s", port, strings.Join(systems, ", ")))
		}
	}
	if !slices.Equal(old.Aliases(), r.Aliases()) {
		reasons = append(reasons, "its aliases changed")
	}
	return reasons
}
