package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// PlacementReasons explains why each instance of a deployment (intent) is on its node, by instance key. m is the intent's model. State does not
// record why a node was chosen, and planning again would only say "it is there already". So the reasons are the current rules and facts.
func PlacementReasons(s *state.State, in state.Intent, m *config.Model) map[string][]string {
	c := composeParsed(s, in, m).composer()
	c.recall()
	c.chooseServerMajorVersions()
	c.bind()
	c.keepPrimariesAfterFailover()
	reasons, common := map[string][]string{}, c.commonNodesOfGroups()
	for r := range s.SystemRefs(in.System) {
		service := c.named[r.Service]
		if service == nil || r.Obsolete {
			reasons[r.Key] = []string{"the instance is left over from an earlier deployment, and is not part of the current one"}
			continue
		}
		reasons[r.Key] = append(c.describePlacementConstraints(service, r.InstanceSpec), c.describeNodeChoice(service, r.Node, common))
	}
	return reasons
}

// commonNodesOfGroups returns, for each group of services that must share a node, the nodes that suit all its members.
func (c *composer) commonNodesOfGroups() map[*group][]string {
	common := map[*group][]string{}
	for name, g := range c.bound {
		fitting := c.fitting(c.named[name])
		if nodes, begun := common[g]; begun {
			common[g] = slices.DeleteFunc(nodes, func(id string) bool { return !slices.Contains(fitting, id) })
		} else {
			common[g] = slices.Clone(fitting)
		}
	}
	return common
}

func (c *composer) describePlacementConstraints(s *config.Service, r state.InstanceSpec) (ties []string) {
	if pins, applies := c.declaredPinnedNodes(s); applies && len(pins) > 0 {
		ties = append(ties, "the service is pinned to "+query.ShortList(pins))
	}
	if r.Home != "" && r.Home != r.Node {
		ties = append(ties, "this instance temporarily replaces the instance on "+c.in.State.NodeName(r.Home))
	}
	if c.in.custodian(s) == r.Node {
		ties = append(ties, "the service's data is on this node")
	}
	var users []string
	if g := c.bound[s.Name]; g != nil {
		for _, use := range g.uses {
			if use.service == s {
				ties = append(ties, fmt.Sprintf("the service must run on the same node as %s, because it uses %s of that service", use.target.Name, use))
			} else if use.target == s && g.single {
				users = append(users, use.service.Name)
			}
		}
	}
	if len(users) > 0 {
		ties = append(ties, "the service is placed together with "+query.ShortList(users))
	}
	for _, k := range s.Constraints {
		ties = append(ties, "the node must meet the constraint "+k.Text)
	}
	for _, attribute := range s.Distinct {
		ties = append(ties, "each instance needs a node with a different "+attribute)
	}
	for _, apart := range s.Apart {
		ties = append(ties, fmt.Sprintf("the service may not share a %s with %s", cmp.Or(apart.Attribute, "node"), query.ShortList(apart.Services)))
	}
	return ties
}

// describeNodeChoice says how many nodes the rules of a service allow, regardless of their free resources.
func (c *composer) describeNodeChoice(s *config.Service, node string, common map[*group][]string) string {
	fitting := c.fitting(s)
	if !slices.Contains(fitting, node) {
		return "this node no longer suits the service: " + cmp.Or(c.refusal(s, node), lackOf(s, c.info[node]), "the node is not a member of the cluster")
	}
	if g := c.bound[s.Name]; g != nil && g.single {
		fitting = common[g]
	}
	switch {
	case len(fitting) <= 1:
		return "no other node suits the service"
	case s.All || s.Instances >= len(fitting):
		return "the service runs on every node that suits it"
	}
	return fmt.Sprintf("%d nodes suit the service, and the placement strategy %s chooses among them", len(fitting), c.in.Model.Distribution.Strategy)
}
