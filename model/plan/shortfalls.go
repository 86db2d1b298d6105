package plan

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file explains why no node can run a service after a repair or a recovery, where no user is present to see an error.

// dryRunPlacement assigns the services to nodes without building their instances, and returns the composer with that result.
func (in Compose) dryRunPlacement() *composer {
	c := in.composer()
	c.recall()
	c.chooseServerMajorVersions()
	c.place()
	return c
}

func (c *composer) unplacedServices() (names []string) {
	for _, s := range c.services {
		if len(c.where[s.Name]) == 0 && (s.All || s.Instances > 0) { // a package that is only used by other services needs no node
			names = append(names, s.Name)
		}
	}
	return names
}

// explainUnplacedServices returns, for each service without a node, why the first few members cannot run it. A service that only waits for another has no
// reasons.
func (in Compose) explainUnplacedServices() map[string][]string {
	why := map[string][]string{}
	if in.Explain = in.dryRunPlacement().unplacedServices(); len(in.Explain) == 0 {
		return why
	}
	for _, p := range in.dryRunPlacement().explained {
		why[p.Service] = nil
		if len(p.On) > 0 {
			continue
		}
		members := slices.DeleteFunc(p.Not, func(n diff.NodeReason) bool { return !in.State.IsMember(n.Node) })
		for _, n := range members[:min(len(members), maxObstacles)] {
			why[p.Service] = append(why[p.Service], "not on "+in.State.NodeName(n.Node)+": "+in.Model.Redact(n.Why))
		}
	}
	return why
}

// Unplaced returns why services of a deployed system fit on no node. The reason is "" for a service that only waits for another such service.
func Unplaced(parse config.Parser, s *state.State, system string) map[string]string {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() {
		return nil
	}
	why := map[string]string{}
	for service, reasons := range composeParsed(s, in, m).explainUnplacedServices() {
		why[service] = strings.Join(reasons, "; ")
	}
	return why
}

// CannotCommit returns the strict servers of a deployed system that have no node for any replica, each with the reason and the remedy.
func CannotCommit(parse config.Parser, s *state.State, system string) map[string]string {
	why := map[string]string{}
	for r := range s.SystemRefs(system) {
		if policy := s.PolicyOf(r.CustodyKey()); !r.Replicates || r.Obsolete || r.Halted != "" || !policy.Strict || policy.Replicas == 0 {
			continue
		}
		if x := deployedReplicaPlanner(parse, s, r.CustodyKey()); x != nil && len(x.fillToReplicaCount(x.replication.Nodes())) == 0 {
			needed := "the same PostgreSQL"
			if r.IsMirror() {
				needed = "DRBD"
			}
			why[r.Service] = "the setting strict needs a replica, and no node can have one (" + x.describeUnsuitableNodes() +
				"): add a node with " + needed + ", or deploy without strict"
		}
	}
	return why
}
