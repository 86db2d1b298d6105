package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Scaling returns the plan that runs a service of the newest intent on another number of nodes.
func Scaling(parse config.Parser, s *state.State, in state.Intent, service string, nodes int) (diff.Plan, config.Diagnostics) {
	m, diags := scalableModel(parse, s, in, service, nodes)
	if diags.HasErrors() {
		return diff.Plan{}, diags
	}
	in.Scaled = WithCount(in.Scaled, service, nodes)
	manifest, diags := composeParsed(s, in, m).Run()
	if diags.HasErrors() {
		return diff.Plan{}, diags
	}
	if have := countInstances(manifest, func(r state.InstanceSpec) bool { return r.Service == service && r.Index == 0 }); have < nodes {
		return diff.Plan{}, config.Diagnostics{config.Problem(config.NoRange, fmt.Sprintf("service %q can have %d instances at most", service, have),
			"Scaling sets the number of nodes that run the service. For more instances on each node, set "+
				suggest.InLanguage(query.IsComposeProject(in.Source), "deploy.replicas", "per_node in the model")+". To see which nodes cannot run the service and why, run isonomia plan --explain.")}
	}
	return adjustment(s, in, manifest), nil
}

// ScalingContainers returns the newest intent of a Compose project with another number of containers of a service, and the plan that deploys it.
// The result is what isonomia scale deploys, which translates the project again. A node cannot do that.
func ScalingContainers(parse config.Parser, s *state.State, in state.Intent, service string, total int) (state.Intent, diff.Plan, config.Diagnostics) {
	m, diags := scalableModel(parse, s, in, service, total)
	if diags.HasErrors() {
		return in, diff.Plan{}, diags
	}
	refuse := func(hint, why string, args ...any) (state.Intent, diff.Plan, config.Diagnostics) {
		return in, diff.Plan{}, config.Diagnostics{config.Problem(config.NoRange, fmt.Sprintf(why, args...), hint)}
	}
	d, nodes := m.Service(service), 1
	switch {
	case d.All || !d.HasImage():
		return refuse("Change its definition, and run isonomia up.", "%s has no number of containers that could be changed", service)
	case d.HasInstances: // the project spreads the service, so no node gets more containers than it has now
		nodes = query.NodesForContainers(total, max(d.PerNode, 1))
	case total > state.MaxPerNode:
		return refuse("Give a smaller number.", "a node runs at most %d containers of one service", state.MaxPerNode)
	}
	counts := map[string]cty.Value{"per_node": cty.NilVal, "exclusive": cty.NilVal}
	if d.HasInstances {
		counts["instances"] = cty.NumberIntVal(int64(nodes))
	}
	if total > nodes {
		counts["per_node"], counts["exclusive"] = cty.NumberIntVal(int64(total/nodes)), cty.False
	}
	in.Source.Files, in.Scaled = maps.Clone(in.Source.Files), maps.Clone(in.Scaled)
	in.Source.Files[d.Range.Filename] = syntax.SetAttributes(in.Source.Files[d.Range.Filename], "service", service, counts)
	delete(in.Scaled, service)
	if m, diags = StoredModel(parse, s, in); diags.HasErrors() {
		return refuse(fmt.Sprintf("Run isonomia scale %s=%d, which does that or says why it cannot.", service, total), "%s cannot run %d containers unless its project is deployed again", service, total)
	}
	manifest, diags := composeParsed(s, in, m).Run()
	if diags.HasErrors() {
		return in, diff.Plan{}, diags
	}
	if have := countInstances(manifest, func(r state.InstanceSpec) bool { return r.Service == service }); have < total {
		return refuse("To see which nodes cannot run the service and why, run isonomia plan --explain.", "the nodes can run only %d of %d containers of %s", have, total, service)
	}
	return in, adjustment(s, in, manifest), nil
}

// scalableModel returns the model of an intent, unless the service cannot have n instances on any nodes.
func scalableModel(parse config.Parser, s *state.State, in state.Intent, service string, n int) (*config.Model, config.Diagnostics) {
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() {
		return nil, diags
	}
	switch d := m.Service(service); {
	case d == nil:
		diags = config.Diagnostics{config.Problem(config.NoRange, fmt.Sprintf("the newest deployment has no service %q", service), "See isonomia status.")}
	case n < 1:
		diags = config.Diagnostics{config.Problem(config.NoRange, fmt.Sprintf("%d is not a valid number of instances", n), "Give a number of at least 1. To stop all instances: isonomia stop "+service)}
	case n > 1 && (d.State != nil && d.State.Managed || d.Exclusive != nil && *d.Exclusive):
		diags = config.Diagnostics{config.Problem(d.Range, fmt.Sprintf("service %q can have only one instance", service), "A service is limited to one instance if it has managed data (which Isonomia snapshots and moves) or is exclusive.")}
	}
	return m, diags
}

func countInstances(m diff.Manifest, counts func(state.InstanceSpec) bool) (n int) {
	for _, r := range m.Instances {
		if counts(r) {
			n++
		}
	}
	return n
}

// WithCount returns a copy of counts in which service has n instances.
func WithCount(counts map[string]int, service string, n int) map[string]int {
	out := map[string]int{service: n}
	for name, have := range counts {
		if name != service {
			out[name] = have
		}
	}
	return out
}

// scaled returns a model in which services have other numbers of instances.
func scaled(m *config.Model, counts map[string]int) *config.Model {
	if len(counts) == 0 {
		return m
	}
	with := *m
	with.Services = slices.Clone(m.Services)
	for i, s := range with.Services {
		if n, ok := counts[s.Name]; ok {
			other := *s
			other.Instances, other.All = n, false
			with.Services[i] = &other
		}
	}
	return &with
}
