package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// ServersOn returns the node's own database servers that deployed services use, or would use after a move to that node, by Server.Name.
func ServersOn(s *state.State, node string) map[string]inventory.Server {
	used, possible, systems := map[string]inventory.Server{}, map[string]inventory.Server{}, map[string]bool{}
	for key, policy := range s.Policies.All() {
		if !policy.Managed {
			continue
		}
		for _, r := range s.ServiceInstances(state.SplitLeaseKey(key)) {
			if v := inventory.ServerOf(r.InstanceSpec); inventory.NeedsServer(v.Type) && !r.IsSaver() && r.Server() == "" {
				if systems[r.System] = true; r.Node == node {
					used[v.Name()] = v
				}
			}
		}
	}
	for _, system := range state.SortedKeys(systems) {
		in, _ := s.Intent(system, s.Systems.At(system).Intent)
		m, diags := StoredModel(config.ParseKnown, s, in)
		if diags.HasErrors() {
			continue
		}
		c := composeParsed(s, in, m).composer()
		for _, service := range c.services {
			if v, known := c.databaseServerOnNode(service, node); known && c.declares(s.NodeName(node)) {
				possible[v.Name()] = v
			}
		}
	}
	maps.Copy(possible, used)
	return possible
}

// databaseServerOnNode returns the database server that a service would use on a node. known is false if that depends on the placement of other
// services.
func (c *composer) databaseServerOnNode(s *config.Service, id string) (_ inventory.Server, known bool) {
	if !inventory.NeedsServer(s.Type) || !query.IsManaged(s) || s.Carried {
		return inventory.Server{}, false
	}
	settings := inventory.PlainValues(c.info[id].Containers[s.Type])
	scope := c.exprScopeBeforePlacement(s, id)
	for _, name := range state.SortedKeys(s.Settings) {
		value, diags := config.EvalString(s.Settings[name], scope)
		if diags.HasErrors() && isPlace(name) {
			return inventory.Server{}, false
		}
		settings[name] = value
	}
	return inventory.Server{System: c.in.System, Type: s.Type, Settings: settings}, true
}

// exprScopeBeforePlacement returns the values for a service's expressions on a node that are known before any service is placed.
func (c *composer) exprScopeBeforePlacement(s *config.Service, id string) config.Scope {
	return config.Scope{Node: c.info[id].Name, Service: s.Name, NodeAttrs: c.attributes(id), Secrets: c.secrets, Budget: &config.Budget{}, Edition: c.in.Model.Edition}
}

// reasonNodeCannotLoadData returns why the database server on a node cannot load a service's data, or "". A snapshot to restore is not checked here: it must
// not move the service, so CheckLoads rejects it instead.
func (c *composer) reasonNodeCannotLoadData(s *config.Service, id string) string {
	if !inventory.NeedsServer(s.Type) || slices.ContainsFunc(c.in.Returns, func(r state.Return) bool { return r.Service == s.Name && r.Snapshot != "" }) {
		return ""
	}
	if v, known := c.databaseServerOnNode(s, id); known {
		from := inventory.ArrivesFrom(c.in.State, state.CustodyKey(c.in.System, s.Name, s.Type), id)
		if err := types.CheckLoad(from, v.VersionOn(c.in.State.Nodes.At(id))); err != nil {
			return err.Error()
		}
	}
	return ""
}

// nodesAbleToLoadData returns those of ids whose database server can load a placement unit's data. If none can, it returns all, because a service
// without a node would be stopped. CheckLoads then rejects the plan; in a repair, the new instance fails to prepare.
func (c *composer) nodesAbleToLoadData(u unit, ids []string) []string {
	for _, s := range u.services {
		if !inventory.NeedsServer(s.Type) {
			continue
		}
		if able := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return c.reasonNodeCannotLoadData(s, id) != "" }); len(able) > 0 {
			ids = able
		}
	}
	return ids
}
