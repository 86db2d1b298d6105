package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// possibleExternalResources returns the outside resources that the model could use on any node. No user reviews a failover, so services without an
// instance count too, as do the settings for nodes that a service is not on.
func (c *composer) possibleExternalResources() []external.Use {
	uses := external.UsesOfIngresses(c.ingresses)
	for _, s := range c.services {
		spec := state.Spec{Type: s.Type}
		if s.Run != nil {
			spec.User, spec.Launch = s.Run.User, s.Run.Launch
		}
		if len(external.OutwardSettings(s.Type)) == 0 || s.Carried {
			uses = append(uses, external.UsesOfSpec(spec, s.Carried)...)
			continue
		}
		for _, id := range c.nodes {
			var unknown []external.Use
			spec.Settings, unknown = c.evalHostResourceSettings(s, id)
			uses = slices.Concat(uses, unknown, external.UsesOfSpec(spec, false))
		}
	}
	return uses
}

// sharedNetworks returns the model's networks that can connect it to other systems.
func (c *composer) sharedNetworks() (uses []external.Use) {
	for _, s := range c.services {
		for _, name := range (state.InstanceSpec{Network: s.Network}).SharedNetworks() {
			uses = append(uses, external.Use{Kind: external.UseNetwork, Name: name})
		}
	}
	return uses
}

// evalHostResourceSettings evaluates a service's settings that can name a path, socket or account on a node. unknown lists those that need other
// services.
func (c *composer) evalHostResourceSettings(s *config.Service, id string) (values map[string]string, unknown []external.Use) {
	values = inventory.PlainValues(c.info[id].Containers[s.Type])
	for _, setting := range external.OutwardSettings(s.Type) {
		expression, isSet := s.Settings[setting.String()]
		if !isSet {
			continue
		}
		value, diags := config.EvalString(expression, c.exprScopeBeforePlacement(s, id))
		if diags.HasErrors() {
			unknown = append(unknown, external.Use{Kind: external.UseSetting, Name: setting.String()})
			continue
		}
		values[setting.String()] = value
	}
	return values, unknown
}
