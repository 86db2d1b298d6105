package plan

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	maxResourceDemand = math.MaxInt64 / 4 // more of a resource than any node has, yet safe from overflow
)

func (c *composer) instancesPerNode(s *config.Service, node string) int {
	if s.PerNode != config.PerCore {
		return max(s.PerNode, 1)
	}
	cores, _ := quantity.Parse(c.info[node].Attributes[state.AttrCores].Text) // a number of cores that does not parse counts as 0
	return int(min(max(cores/quantity.Milli, 1), state.MaxPerNode))
}

// resourceDemandsByNode returns the resources that all instances of a placement unit would need on each node. It returns nil unless a service with per_node
// needs resources.
func (l *layout) resourceDemandsByNode(u unit) (demands [][]int64) {
	if !slices.ContainsFunc(u.services, func(s *config.Service) bool { return s.PerNode != 0 && len(s.Needs) > 0 }) {
		return nil
	}
	for _, node := range l.nodes {
		demand := make([]int64, len(l.problem.Dimensions))
		for _, s := range u.services {
			n := int64(l.instancesPerNode(s, node))
			for d, name := range l.problem.Dimensions {
				demand[d] += n * min(s.Needs[name], (maxResourceDemand-demand[d])/n)
			}
		}
		demands = append(demands, demand)
	}
	return demands
}

// selfIndexValue returns the value of the model expression self.index, or nil for a service without per_node.
func selfIndexValue(s *config.Service, index int) *int {
	if s.PerNode == 0 {
		return nil
	}
	return new(index)
}

func setIndexEnvVariable(r *state.InstanceSpec) {
	if !r.PerNode {
		return
	}
	if r.Spec.Env == nil {
		r.Spec.Env = map[string]string{}
	}
	r.Spec.Env[query.IndexVariable] = strconv.Itoa(r.Index)
}

// allowsSeveralPerNode reports whether more instances of r's service can run on r's node. If per_node asks for more and they cannot, a user's
// deployment fails. An automatic repair runs a single instance instead, so that it does not block other services.
func (c *composer) allowsSeveralPerNode(s *config.Service, r *state.InstanceSpec) bool {
	var why, hint string
	setting := c.inLanguage("several replicas on one node", "per_node")
	switch {
	case !r.PerNode:
		return false
	case r.Exclusive:
		why, hint = "the service writes to files that only one instance may use at a time (the files of an exclusive service), so only one instance may run", "Use a database server, or "+c.inLanguage("run one replica.", "remove per_node.")
	case len(r.Spec.Ports) > 0 && !r.Spec.Floating:
		why, hint = "the program binds its port itself, and only one process can bind a port", c.inLanguage("Remove network_mode: host, or run one replica on each node.",
			`Pass self.port.NAME to the program unchanged, or set "to" or listen = "fds" in the port block.`)
	default:
		return true
	}
	if !c.in.Adapt && (r.Node == c.where[s.Name][0] || !c.diags.HasErrors()) { // Report the error once, not for each node.
		c.fail(s.Range, fmt.Sprintf("service %q cannot have %s: %s", s.Name, setting, why), hint)
	}
	return false
}

// isAddedReplica reports whether r is one more copy of a container that already serves on its node. Such copies need no observation period, and
// so can all start at once.
func (c *composer) isAddedReplica(r state.InstanceSpec) bool {
	first, all := c.instances[r.Service][state.Slot{Service: r.Service, Node: r.Node}], c.in.State.ServiceInstances(r.System, r.Service)
	if first == nil || first.Spec.Launch.Container.Layer == "" || slices.ContainsFunc(all, func(o state.Instance) bool { return o.Slot() == r.Slot() }) {
		return false
	}
	return slices.ContainsFunc(all, func(o state.Instance) bool {
		return o.Serves() && o.Spec.Launch.Container.Layer == first.Spec.Launch.Container.Layer
	})
}
