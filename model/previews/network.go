package previews

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides whether a copy may reach the internet, and refuses the ways out that no node can close. Package routing closes the others.

// AllowsOutgoing reports whether the deployed files of a system let its copies reach the internet. A copy passes on only what it has got itself,
// because a pull request has written its files.
func AllowsOutgoing(parse config.Parser, s *state.State, source string) bool {
	if s.IsCopy(source) {
		return s.Previews.At(source).Outgoing
	}
	in, isDeployed := query.LastModel(s, source)
	if !isDeployed {
		return false
	}
	m, diags := plan.StoredModel(parse, s, in)
	return !diags.HasErrors() && m.Previews.Outgoing
}

// WithdrawOutgoing returns the commands that take the internet from the copies whose source no longer allows it.
func WithdrawOutgoing(parse config.Parser, s *state.State) (commands []state.SetPreview) {
	for system, was := range s.Previews.All() {
		if was.Outgoing && !AllowsOutgoing(parse, s, was.CopyOf) {
			c := state.SetPreview{System: system, Preview: was, Was: was, Intent: s.Systems.At(system).Intent}
			c.Preview.Outgoing = false
			commands = append(commands, c)
		}
	}
	return commands
}

// DescribeNetwork returns a plan's note on what a copy can reach, or none for another system.
func DescribeNetwork(c state.SetPreview) []string {
	switch p := c.Preview; {
	case p.CopyOf == "":
		return nil
	case p.Outgoing:
		return []string{fmt.Sprintf("%s reaches its own services and the internet, as %s allows, but no other system, node or private network", c.System, p.CopyOf)}
	default:
		return []string{fmt.Sprintf("%s reaches only its own services. To give it the internet, first deploy %s with x-isonomia: {previews: {outgoing: true}}", c.System, p.CopyOf)}
	}
}

const overrideHint = "Write an override file, and give it with -f. It needs this line"

// CheckNetwork reports the services and ingresses with which a copy could connect past the rules of its node. Stopped services count, because
// they can be started without a deployment.
func CheckNetwork(s *state.State, system string, m *config.Model) (diags config.Diagnostics) {
	if !s.IsCopy(system) {
		return nil
	}
	because := fmt.Sprintf("%s is a copy of %s, and must have no way to reach it, but ", system, s.Previews.At(system).CopyOf)
	for _, svc := range m.Services {
		switch {
		case svc.IsContainer() && svc.Run.Launch.Container.HostNetwork:
			hint := fmt.Sprintf("%s:\n  services: {%s: {network_mode: bridge}}", overrideHint, svc.Name)
			diags = append(diags, config.Problem(svc.Range, because+fmt.Sprintf("service %q uses the network of its node", svc.Name), hint))
		case !svc.IsContainer() && !svc.IsImageServer() && !slices.Contains(typesWithoutProgram, svc.Type):
			const hint = "Leave it out, or run it from an image, with these lines:\n  type = \"image\"\n  isolation = \"container\""
			diags = append(diags, config.Problem(svc.Range, because+fmt.Sprintf("service %q runs outside a container", svc.Name), hint))
		}
	}
	for _, in := range m.Ingresses {
		if what, setting := outwardSetting(in.Ingress); what != "" {
			hint := fmt.Sprintf("%s, with entries that have no %s:\n  services: {NAME: {x-isonomia: {ingress: !override {host: HOST, port: N}}}}", overrideHint, setting)
			diags = append(diags, config.Problem(in.Range, because+fmt.Sprintf("ingress %s %s", in.Name(), what), hint))
		}
	}
	return diags
}

// typesWithoutProgram are the types of services that only hold files.
var typesWithoutProgram = []string{types.Volume, types.Package, types.Mirror}

// outwardSetting says for what the cluster would connect to a server that an ingress names, or returns "". A DNS hook is an admin's own program.
func outwardSetting(in state.Ingress) (what, setting string) {
	if in.DNS != nil && in.DNS.Provider.Kind != state.DNSByHook {
		return "changes records at a DNS provider", "dns"
	}
	for _, p := range in.Paths {
		if p.Upstream != "" {
			return "forwards requests to " + p.Upstream, "upstream"
		}
		if p.Auth != nil && p.Auth.Upstream != "" {
			return "checks logins at " + p.Auth.Upstream, "forward_auth outside the project"
		}
	}
	return "", ""
}
