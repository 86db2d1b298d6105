package plan

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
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
			"Change the settings, pin the service to nodes that grant the permission, or run:\n  "+c.commandToAllow(r))
	}
}

// commandToAllow returns the command that makes an instance's node allow all that the instance asks for.
func (c *composer) commandToAllow(r state.InstanceSpec) string {
	n := c.in.State.Nodes.At(r.Node)
	return rights.Command(n.Name, rights.Announced(n.Attributes).Missing(rights.Of(r.Spec))...)
}

// lacksSystemd reports whether a service needs systemd, and a node runs none for it.
func lacksSystemd(s *config.Service, n state.Node) bool {
	return s.Type == types.SystemdUnit && !query.NodeAnnounces(n, state.AttrModules, s.Type)
}

// needsRootAgent reports whether a service needs an agent that runs as root: it has an image, or a port with the attribute to.
func needsRootAgent(s *config.Service) bool {
	return s.Run != nil && (s.Run.Launch.Image || s.Run.Launch.Own != "")
}

// mountsNixStore reports whether the programs of a service need a /nix/store of their own.
func mountsNixStore(s *config.Service) bool {
	return s.Run != nil && s.Run.Launch.Nix || s.Type == types.Dysnomia && s.HasClosure()
}

// ConfinedSQL reports whether the SQL files of an instance's package have rights on their own database only.
func ConfinedSQL(s *state.State, r state.InstanceSpec) bool {
	if chosen := types.SQLRights.In(r.Spec.Settings); chosen != "" {
		return chosen != types.SQLServer
	}
	return !s.KeepsServerSQL(r.CustodyKey())
}

func checkSQLRights(c *composer, s *config.Service, r state.InstanceSpec) {
	chosen := types.SQLRights.In(r.Spec.Settings)
	if chosen != "" && types.Of(s.Type).HasLogin() && chosen != types.SQLDatabase && chosen != types.SQLServer {
		c.fail(s.Range, fmt.Sprintf("service %q has %s = %.40q", s.Name, types.SQLRights, chosen), fmt.Sprintf("Write %q or %q.", types.SQLDatabase, types.SQLServer))
	}
}
