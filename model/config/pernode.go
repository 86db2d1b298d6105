package config

import (
	"slices"

	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// PerCore is the value of Service.PerNode that runs one instance per CPU core of a node.
const PerCore = -1

// selfIndexAttribute names self.index, which exists only in a service with per_node.
const selfIndexAttribute = "index"

func (p *parser) readInstancesPerNode(d *serviceDecl, a *attribute) {
	v, ok := p.read.value(a)
	if !ok {
		return
	}
	d.PerNode, d.perNodeAt = 1, a.nameAt // PerNode is set even if the attribute's value is invalid, to avoid a second error about self.index
	switch {
	case !v.IsNull() && v.Type() == cty.Number:
		if n, ok := p.read.inRange(v, a, 1, state.MaxPerNode); ok {
			d.PerNode = n
		}
	case !v.IsNull() && v.Type() == cty.String && v.AsString() == state.AttrCores:
		d.PerNode = PerCore
	default:
		p.rep.fail(a.expr.Range(), `Write per_node = 4, without quotes, or per_node = "cores".`, `per_node must be a number or "cores"`)
	}
}

func checkInstancesPerNode(rep *Reporter, d *serviceDecl) {
	if d.PerNode == 0 || d.badType {
		return
	}
	if why, hint := explainSingleInstanceOnly(d); why != "" {
		rep.fail(d.perNodeAt, hint, "service %q cannot have per_node: %s", d.Name, why)
	}
}

// explainSingleInstanceOnly returns why a node can run only one instance of a service, or "" if it can run several.
func explainSingleInstanceOnly(d *serviceDecl) (why, hint string) {
	const remove = "Remove per_node."
	switch {
	case d.Type == types.Job || d.OnDemand != nil && (d.OnDemand.Schedule != "" || d.OnDemand.Every > 0):
		return "each run of a job or a scheduled service is a single process", remove
	case d.Type != types.Process:
		return "the service is neither a process nor an image", remove
	case d.State != nil:
		return "the service's state belongs to one process, and cannot be shared by several instances", "Keep the data in a database, or remove per_node."
	case d.Exclusive != nil && *d.Exclusive:
		return "the service is exclusive, so only one instance may run", "Remove either exclusive or per_node."
	case d.OnDemand != nil:
		return "the service runs on demand, and a connection wakes only one instance", remove
	case len(d.provided) > 0:
		return "the service provides a container for other services (as a database server does), so it must be a single process", remove
	case slices.ContainsFunc(d.Ports, func(p *Port) bool { return p.Bound }):
		return "the service binds its port itself, which only one process can do", "Remove listen, and pass the port number to the program with self.port.NAME."
	case slices.ContainsFunc(d.IDs, func(resource string) bool { return resource != "uids" }):
		return "the service's instances on a node would get the same ids", "Compute the number from self.index, or remove per_node."
	}
	return "", ""
}
