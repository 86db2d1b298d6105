package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// asks returns the rights that a service asks for, as far as they do not depend on its settings. ok is false if there are none.
func asks(s *config.Service) (a rights.Asked, ok bool) {
	spec := state.Spec{Type: s.Type}
	if s.Run != nil {
		spec.User, spec.Launch = s.Run.User, s.Run.Launch
	}
	a = rights.Of(spec)
	return a, a.Root || a.HostNetwork || a.Privileged || len(a.Capabilities)+len(a.Mounts)+len(a.Devices) > 0
}

// deniedRights returns why a node does not give a service the rights that it asks for; "" if it does. A service keeps the rights
// that it already has on its node, because the node's owner may have withdrawn them while the service was running.
func (in Compose) deniedRights(s *config.Service, asked rights.Asked, node string) string {
	allowed := rights.Announced(in.State.Nodes.At(node).Attributes)
	why := allowed.Refusal(asked)
	if why == "" || !in.isThere(s, node) {
		return why
	}
	if in.Adapt {
		return ""
	}
	for _, r := range in.State.ServiceInstances(in.System, s.Name) {
		if r.Node == node {
			asked = asked.Without(rights.Of(r.Spec))
		}
	}
	return allowed.Refusal(asked)
}

// checkRights refuses an instance whose settings ask for more than its node allows.
func checkRights(c *composer, s *config.Service, r state.InstanceSpec) {
	if len(r.Spec.Settings) == 0 || c.in.Adapt {
		return
	}
	checkSQLRights(c, s, r)
	if why := c.in.deniedRights(s, rights.Of(r.Spec), r.Node); why != "" {
		c.fail(s.Range, fmt.Sprintf("the settings of service %q need a permission that node %s does not grant: the node %s", s.Name, c.in.State.NodeName(r.Node), why),
			"Change the settings, start that node's agent with the flag shown, or pin the service to nodes that grant the permission.")
	}
}

// lacksSystemd reports whether a service needs systemd, and a node runs none for it.
func lacksSystemd(s *config.Service, n state.Node) bool {
	return s.Type == types.SystemdUnit && !announces(n, state.AttrModules, s.Type)
}

// needsRootAgent reports whether a service needs an agent that runs as root: it has an image, or a port with the attribute to.
func needsRootAgent(s *config.Service) bool {
	return s.Run != nil && (s.Run.Launch.Image || s.Run.Launch.Own != "")
}

// mountsNixStore reports whether the programs of a service need a /nix/store of their own.
func mountsNixStore(s *config.Service) bool {
	return s.Run != nil && s.Run.Launch.Nix || s.Type == types.Dysnomia && s.HasClosure()
}

// tellRights returns a warning for each service whose new instances get special rights.
func (p *Plan) tellRights(s *state.State) []string {
	on, asked := map[string][]string{}, map[string]rights.Asked{}
	for _, r := range p.Added {
		if a := rights.Of(r.Spec); a.Root || a.Gains() != "" {
			on[r.Service], asked[r.Service] = append(on[r.Service], s.NodeName(r.Node)), a
		}
	}
	var out []string
	for _, service := range state.SortedKeys(on) {
		slices.Sort(on[service])
		if nodes := strings.Join(on[service], ", "); asked[service].Root {
			out = append(out, fmt.Sprintf("%s runs as root on %s, so the service has full control there", service, nodes))
		} else {
			out = append(out, fmt.Sprintf("%s %s on %s", service, asked[service].Gains(), nodes))
		}
	}
	return append(out, p.tellContainerAccess(s)...)
}

// limitOfTasks is what state.AttrLimits calls the limit on processes and threads.
const limitOfTasks = "tasks"

// tellUnheld returns a warning for each node that cannot enforce the resource limits of its new instances.
func (p *Plan) tellUnheld(s *state.State) []string {
	free := map[string]map[string]bool{} // resources, by the name of the node
	for _, r := range p.Added {
		held, says := s.Nodes.At(r.Node).Attributes[state.AttrLimits]
		launch := r.Spec.Launch
		ownLimits := map[string]bool{state.AttrCores: launch.Container.CoresLimit > 0, state.AttrMemory: launch.Container.MemoryLimit > 0, limitOfTasks: launch.Tasks > 0}
		for name, hasOwnLimit := range ownLimits {
			if says && (hasOwnLimit || r.Needs[name] > 0) && !slices.Contains(strings.Split(held, ","), name) {
				node := s.NodeName(r.Node)
				if free[node] == nil {
					free[node] = map[string]bool{}
				}
				free[node][name] = true
			}
		}
	}
	var out []string
	for _, node := range state.SortedKeys(free) {
		why := "the node's agent has no cgroup that can enforce the limit; run isonomia doctor on that node to see what to do"
		if n, _ := s.NodeByName(node); n.HasOldKeeper() {
			why = oldKeeper(node)
		}
		out = append(out, fmt.Sprintf("%s cannot limit the %s of services: %s", node, strings.Join(slices.Sorted(maps.Keys(free[node])), " and "), why))
	}
	return out
}

// tellAdoptions returns a warning for each service that may adopt an existing database.
func (p *Plan) tellAdoptions(s *state.State) (out []string) {
	for _, r := range p.Added {
		if types.Adopt.In(r.Spec.Settings) == "true" && !s.Custody.Has(r.CustodyKey()) {
			out = append(out, fmt.Sprintf("%s takes over an existing database and its data if %s already has a database of the same name; Isonomia takes a snapshot of that database first", r.Service, s.NodeName(r.Node)))
		}
	}
	return out
}
