package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// PlacementReasons says what holds each instance of an intent's system on its node, by instance key. m is the intent's
// model. State does not record why a strategy once chose a node, and composing again would only say "it is there
// already". So the reasons are the rules and facts of now.
func PlacementReasons(s *state.State, in state.Intent, m *config.Model) map[string][]string {
	c := composeParsed(s, in, m).composer()
	c.recall()
	c.chooseVersions()
	c.bind()
	c.followPrimaries()
	reasons, common := map[string][]string{}, c.commonNodes()
	for r := range s.SystemRefs(in.System) {
		service := c.named[r.Service]
		if service == nil || r.Obsolete {
			reasons[r.Key] = []string{"the instance is left over from an earlier deployment, and is not part of the current one"}
			continue
		}
		reasons[r.Key] = append(c.ties(service, r.InstanceSpec), c.choice(service, r.Node, common))
	}
	return reasons
}

// commonNodes returns the nodes that suit all members of each group.
func (c *composer) commonNodes() map[*group][]string {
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

// ties returns the rules and facts that narrow the choice of an instance's node.
func (c *composer) ties(s *config.Service, r state.InstanceSpec) (ties []string) {
	if pins, applies := c.writtenPin(s); applies && len(pins) > 0 {
		ties = append(ties, "the service is pinned to "+shortList(pins))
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
		ties = append(ties, "the service is placed together with "+shortList(users))
	}
	for _, k := range s.Constraints {
		ties = append(ties, "the node must meet the constraint "+k.Text)
	}
	for _, attribute := range s.Distinct {
		ties = append(ties, "each instance needs a node with a different "+attribute)
	}
	for _, apart := range s.Apart {
		ties = append(ties, fmt.Sprintf("the service may not share a %s with %s", cmp.Or(apart.Attribute, "node"), shortList(apart.Services)))
	}
	return ties
}

// choice says how much choice the rules of a service leave, whatever room the nodes have.
func (c *composer) choice(s *config.Service, node string, common map[*group][]string) string {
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
