package plan

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// statelessLeaseTerm is the lease term of an exclusive service without data. It outlasts a leader election on a slow network, and leaves some seconds
// to stop the service.
const statelessLeaseTerm = 10 * time.Second

// LeaseChanges returns the lease policies of a system's exclusive services that differ from those in State, by lease key.
func LeaseChanges(parse config.Parser, s *state.State, in state.Intent) map[string]state.LeasePolicy {
	changes, known := leasePolicies(parse, s, in)
	if !known {
		return nil
	}
	for key, l := range s.Leases.Prefix(state.LeaseKey(in.System, "")) {
		if _, deployed := changes[key]; !deployed {
			changes[key] = state.LeasePolicy{Group: l.Wanted.Group}
		}
		if changes[key] == l.Wanted {
			delete(changes, key)
		}
	}
	for _, key := range leasesOfPendingConversions(s, in.System) {
		delete(changes, key)
	}
	return changes
}

// leasePolicies returns the lease policies for the exclusive services of the newest generation. known is false if the model cannot be read.
func leasePolicies(parse config.Parser, s *state.State, in state.Intent) (_ map[string]state.LeasePolicy, known bool) {
	policies := map[string]state.LeasePolicy{}
	for r := range s.SystemRefs(in.System) {
		if r.Exclusive && !r.Obsolete {
			policies[r.LeaseKey()] = state.LeasePolicy{}
		}
	}
	if len(policies) == 0 {
		return policies, true
	}
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() {
		return nil, false
	}
	c := composeParsed(withAllNodesHealthy(s), in, m).composer()
	c.recall()
	c.bind()
	for _, service := range c.services {
		key := state.LeaseKey(in.System, service.Name)
		if _, exclusive := policies[key]; !exclusive {
			continue
		}
		if g := c.bound[service.Name]; g != nil {
			policies[key] = state.LeasePolicy{Term: c.leaseTerm(service, g.members), Group: g.members[0].Name}
		} else {
			policies[key] = state.LeasePolicy{Term: c.leaseTerm(service, []*config.Service{service})}
		}
	}
	return policies, true
}

// withAllNodesHealthy returns s as if every member were up and took new instances, so that a lease does not change whenever another node fails.
func withAllNodesHealthy(s *state.State) *state.State {
	healthy := *s
	for id, n := range s.Nodes.All() {
		if !n.Left && !n.Removed {
			n.Down, n.Draining, n.Sick, n.Away = false, false, "", 0
			healthy.Nodes = healthy.Nodes.Set(id, n)
		}
	}
	return &healthy
}

// leaseTerm returns how long another node must wait before it takes over a service. Services that must share a node move together, so the longest
// wait for any of their data counts.
func (c *composer) leaseTerm(s *config.Service, group []*config.Service) (term time.Duration) {
	replicated := false
	for _, m := range group {
		if server := c.named[m.Container]; m.State == nil || !m.State.Managed || m.OnMirror() || server != nil && server.Replicates() {
			continue
		}
		policy := c.in.State.Policy(c.in.System, m.Name)
		wait, ever := snapshots.TakeOverDelay(policy)
		if policy.FailsOver() {
			replicated, wait = true, promoteAfter(policy)
			ever = len(c.in.State.Replication.At(state.CustodyKey(c.in.System, m.Name, m.Type)).Nodes(state.CatchingUp, state.Sync)) > 0
		}
		if !ever {
			wait = state.Unlimited
		}
		term = max(term, wait)
	}
	written := slices.ContainsFunc(group, func(m *config.Service) bool { return m.Exclusive != nil && *m.Exclusive })
	switch {
	case term == 0:
		return statelessLeaseTerm
	case written && term == state.Unlimited:
		return snapshots.DefaultTakeOver // an explicitly exclusive service without automatic take-over gets the default term, which a manual failover waits for
	case !written && !replicated && term != state.Unlimited && len(c.candidates(s)) < 2:
		return state.Unlimited
	}
	return term
}
