package plan

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	perNodeVersion = 8 // the State version whose gates know siblings
	indexVariable  = "ISONOMIA_INDEX"
	maxDemand      = math.MaxInt64 / 4 // more than any node has
)

// perNode returns how many instances a service has on one of its nodes.
func (c *composer) perNode(s *config.Service, node string) int {
	if s.PerNode != config.PerCore {
		return max(s.PerNode, 1)
	}
	cores, _ := quantity.Parse(c.info[node].Attributes[state.AttrCores].Text) // a value that is no amount counts as 0
	return int(min(max(cores/quantity.Milli, 1), state.MaxPerNode))
}

// demandsByNode returns what all instances of a unit would need on each node; nil if no service of it has per_node.
func (l *layout) demandsByNode(u unit) (demands [][]int64) {
	if !slices.ContainsFunc(u.services, func(s *config.Service) bool { return s.PerNode != 0 && len(s.Needs) > 0 }) {
		return nil
	}
	for _, node := range l.nodes {
		demand := make([]int64, len(l.problem.Dimensions))
		for _, s := range u.services {
			n := int64(l.perNode(s, node))
			for d, name := range l.problem.Dimensions {
				demand[d] += n * min(s.Needs[name], (maxDemand-demand[d])/n)
			}
		}
		demands = append(demands, demand)
	}
	return demands
}

// shownIndex returns self.index, or nil if the service has none.
func shownIndex(s *config.Service, index int) *int {
	if s.PerNode == 0 {
		return nil
	}
	return new(index)
}

func tellIndex(r *state.InstanceSpec) {
	if !r.PerNode {
		return
	}
	if r.Spec.Env == nil {
		r.Spec.Env = map[string]string{}
	}
	r.Spec.Env[indexVariable] = strconv.Itoa(r.Index)
}

// allowsSiblings reports whether other instances can run beside r. If not, a deployment fails. An adaptation does without
// them, so that it does not hold up other services.
func (c *composer) allowsSiblings(s *config.Service, r *state.InstanceSpec) bool {
	var why, hint string
	switch {
	case !r.PerNode:
		return false
	case c.in.State.Version < perNodeVersion:
		why, hint = "not all nodes support per_node yet", upgradeHint
	case r.Exclusive:
		why, hint = "the service writes to files that only one instance may use at a time (the files of an exclusive service), so only one instance may run", "Use a database server, or remove per_node."
	case len(r.Spec.Ports) > 0 && !r.Spec.Floating:
		why, hint = "the program binds its port itself, and only one process can bind a port", `Pass self.port.NAME to the program unchanged, or set "to" or listen = "fds" in the port block.`
	default:
		return true
	}
	if !c.in.Adapt && (r.Node == c.where[s.Name][0] || !c.diags.HasErrors()) { // once, not for each node
		c.fail(s.Range, fmt.Sprintf("service %q cannot have per_node: %s", s.Name, why), hint)
	}
	return false
}
