package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file has the one rule for shared resources: to start using a resource that another system uses, a user must be allowed to deploy that other
// system. A system may keep the resources that it already has.

// NewUses returns the outside resources that the plan's system would use for the first time. model is the plan's model.
func NewUses(p *diff.Plan, s *state.State, model *config.Model, excluded []string) (all []external.NewUse) {
	all = newlyUsedNetworks(p, s)
	for _, taken := range p.TakenFormerPorts(s) {
		if taken.System != p.System {
			all = append(all, external.NewUse{Kind: external.UsePort, Name: fmt.Sprintf("%d on %s", taken.Number, s.NodeName(taken.Node)), Systems: []string{taken.System}})
		}
	}
	wanted := Compose{State: s, System: p.System, Model: model, Excluded: excluded, Adapt: true}.composer().possibleExternalResources()
	for _, r := range p.Added {
		wanted = append(wanted, external.UsesOfInstance(r)...)
	}
	wanted = external.DistinctUses(wanted)
	added := withoutResourcesInUse(s, p.System, slices.Clone(wanted))
	if len(added) == 0 {
		return all
	}
	others := externalResourcesBySystem(s)
	own := slices.Concat(wanted, others[p.System])
	delete(others, p.System)
	for _, use := range added {
		all = append(all, external.NewUse{Use: use, Systems: external.OwningSystems(use, others), ReachesAll: external.WhyReachesAll(s, use, own)})
	}
	return all
}

// newlyUsedNetworks returns the networks for NewUses. An undeployed system still counts as a member of the networks that it would rejoin.
func newlyUsedNetworks(p *diff.Plan, s *state.State) (all []external.NewUse) {
	joinings := slices.DeleteFunc(p.Joinings(s), func(j diff.Joining) bool { return j.Owner == p.System })
	if len(joinings) == 0 {
		return nil
	}
	undeployed := resourcesOfUndeployedSystems(s)
	for _, j := range joinings {
		use := external.Use{Kind: external.UseNetwork, Name: j.Network}
		if len(withoutResourcesInUse(s, p.System, []external.Use{use})) == 0 {
			continue
		}
		systems := slices.Concat(j.Systems, external.OwningSystems(use, undeployed))
		if j.Owner != "" {
			systems = append(systems, j.Owner)
		}
		all = append(all, external.NewUse{Use: use, Systems: slices.Compact(slices.Sorted(slices.Values(systems)))})
	}
	return all
}

// withoutResourcesInUse removes from wanted the resources that a system already uses through its instances, its ingresses or its recent models.
func withoutResourcesInUse(s *state.State, system string, wanted []external.Use) []external.Use {
	remove := func(present []external.Use) {
		present = external.DistinctUses(present)
		wanted = slices.DeleteFunc(wanted, func(u external.Use) bool {
			return slices.ContainsFunc(present, func(has external.Use) bool { return external.Includes(has, u) })
		})
	}
	present := external.UsesOfIngresses(s.Systems.At(system).AllIngresses())
	for r := range s.SystemRefs(system) {
		present = append(present, external.UsesOfInstance(r.InstanceSpec)...)
	}
	if remove(present); len(wanted) > 0 { // Parse the models only if necessary, because that is slower.
		remove(resourcesOfRecentModels(s, system))
	}
	return wanted
}

// resourcesOfRecentModels returns the resources used by a system's last successful deployment and all later ones. So a system keeps its resources while it
// is undeployed.
func resourcesOfRecentModels(s *state.State, system string) (uses []external.Use) {
	for number := s.Systems.At(system).Intent; ; number-- {
		in, isKept := s.Intent(system, number)
		if !isKept {
			return uses
		}
		if m, diags := StoredModel(config.ParseKnown, s, in); !diags.HasErrors() {
			c := composeParsed(s, in, m).composer()
			uses = slices.Concat(uses, c.possibleExternalResources(), c.sharedNetworks())
		}
		if in.Outcome == state.Settled && in.Kind != state.KindUndeploy {
			return uses
		}
	}
}

func resourcesOfUndeployedSystems(s *state.State) map[string][]external.Use {
	uses := map[string][]external.Use{}
	for name, sys := range s.Systems.Refs("") {
		if in, isKept := s.Intent(name, sys.Intent); isKept && in.Kind == state.KindUndeploy {
			uses[name] = resourcesOfRecentModels(s, name)
		}
	}
	return uses
}

// IsHostOfUndeployedSystem reports whether an undeployed system, other than the given one, would serve a host if it were deployed again.
func IsHostOfUndeployedSystem(s *state.State, host, except string) bool {
	others := resourcesOfUndeployedSystems(s)
	delete(others, except)
	return len(external.OwningSystems(external.Use{Kind: external.UseHost, Name: host}, others)) > 0
}

// externalResourcesBySystem returns the outside resources of all systems. The instances of earlier generations count too, because their files and databases are
// still on the nodes.
func externalResourcesBySystem(s *state.State) map[string][]external.Use {
	uses := resourcesOfUndeployedSystems(s)
	for _, r := range s.Instances.Refs("") {
		uses[r.System] = append(uses[r.System], external.UsesOfInstance(r.InstanceSpec)...)
	}
	for _, r := range s.Specs.Refs("") {
		uses[r.System] = append(uses[r.System], external.UsesOfInstance(*r)...)
	}
	for name, sys := range s.Systems.Refs("") {
		uses[name] = append(uses[name], external.UsesOfIngresses(sys.AllIngresses())...)
	}
	for host, certificate := range s.Certificates.Refs("") { // A certificate is kept after its system is undeployed.
		uses[certificate.System] = append(uses[certificate.System], external.Use{Kind: external.UseHost, Name: host})
	}
	delete(uses, "")
	return uses
}

// NeedsAdmin returns how a newly used resource may give access to a login account of a machine, or "" if it cannot. If mayBeRoot is set, the deployer
// may run services as root on nodes that allow it, so the accounts of those nodes need no protection.
func NeedsAdmin(p *diff.Plan, s *state.State, use external.Use, machines []external.MachineAccounts, mayBeRoot bool) string {
	isAccount := use.Kind == external.UseAccount && use.Name != external.RootAccount // running as root is controlled by the flag --allow-root instead
	exists, isGuarded := false, false
	for _, m := range machines {
		i := slices.IndexFunc(m.Accounts, func(a rights.Account) bool { return a.Name == use.Name })
		exists = exists || i >= 0
		if mayBeRoot && rights.Announced(s.Nodes.At(m.Node).Attributes).Root {
			continue
		}
		isGuarded = true
		getsInstance := slices.ContainsFunc(p.Added, func(r state.InstanceSpec) bool { return r.Node == m.Node })
		exposed := slices.IndexFunc(m.Accounts, func(a rights.Account) bool { return a.IsExposedBy(use.Name) })
		switch node := s.NodeName(m.Node); {
		case isAccount && !m.Known && getsInstance:
			return fmt.Sprintf("%s may be a login account on %s, which does not answer or runs an older release", use, node)
		case isAccount && i >= 0 && m.Accounts[i].IsLogin():
			return fmt.Sprintf("%s is a login account on %s", use, node)
		case use.Kind == external.UsePath && exposed >= 0:
			return fmt.Sprintf("%s gives access to the home directory of %s on %s", use, m.Accounts[exposed].Name, node)
		}
	}
	if isAccount && isGuarded && !exists { // A machine that joins later may have a login account of that name.
		return fmt.Sprintf("%s does not exist on any node yet, so it may turn out to be a login account", use)
	}
	return ""
}
