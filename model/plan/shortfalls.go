package plan

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file says what the nodes lack for a system that was composed with no operator to ask: by a repair or a recovery.

// trial returns a composer that has placed the services, and done no more.
func (in Compose) trial() *composer {
	c := in.composer()
	c.recall()
	c.chooseVersions()
	c.place()
	return c
}

// unplaced returns the services that need a node and have none, in name order.
func (c *composer) unplaced() (names []string) {
	for _, s := range c.services {
		if len(c.where[s.Name]) == 0 && (s.All || s.Instances > 0) { // a package that others use needs no node
			names = append(names, s.Name)
		}
	}
	return names
}

// whyUnplaced returns what keeps each service without a node off the first members. One that only waits for another has no reasons.
func (in Compose) whyUnplaced() map[string][]string {
	why := map[string][]string{}
	if in.Explain = in.trial().unplaced(); len(in.Explain) == 0 {
		return why
	}
	for _, p := range in.trial().explained {
		why[p.Service] = nil
		if len(p.On) > 0 {
			continue
		}
		members := slices.DeleteFunc(p.Not, func(n NodeReason) bool { return !in.State.IsMember(n.Node) })
		for _, n := range members[:min(len(members), maxObstacles)] {
			why[p.Service] = append(why[p.Service], "not on "+in.State.NodeName(n.Node)+": "+in.Model.Redact(n.Why))
		}
	}
	return why
}

// Unplaced returns why services of a deployed system fit on no node; "" for one that only waits for another such service.
func Unplaced(parse config.Parser, s *state.State, system string) map[string]string {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() {
		return nil
	}
	why := map[string]string{}
	for service, reasons := range composeParsed(s, in, m).whyUnplaced() {
		why[service] = strings.Join(reasons, "; ")
	}
	return why
}

// CannotCommit returns the strict servers of a deployed system for whose replicas there is no node at all, each with the
// reason and the remedy.
func CannotCommit(parse config.Parser, s *state.State, system string) map[string]string {
	why := map[string]string{}
	for r := range s.SystemRefs(system) {
		if policy := s.PolicyOf(r.CustodyKey()); !r.Replicates || r.Obsolete || r.Halted != "" || !policy.Strict || policy.Replicas == 0 {
			continue
		}
		if x := deployedChoice(parse, s, r.CustodyKey()); x != nil && len(x.filled(x.now.Nodes())) == 0 {
			needed := "the same PostgreSQL"
			if r.IsMirror() {
				needed = "DRBD"
			}
			why[r.Service] = "strict = true needs a replica, and no node can have one (" + x.describeObstacles() +
				"): add a node with " + needed + ", or deploy the model without strict"
		}
	}
	return why
}
