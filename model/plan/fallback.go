package plan

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// OlderCopy returns the next snapshot to try when a take-over cannot use its current one. An automatic take-over only accepts the age that its policy
// allows.
func OlderCopy(s *state.State, component string) (state.Snapshot, bool) {
	c := s.Custody.At(component)
	system, service, _ := state.SplitCustodyKey(component)
	policy := s.Policy(system, service)
	wait, _ := snapshots.TakeOverDelay(policy)
	loads := loadsUnasked(policy)
	if c.Attempt.Manual {
		loads = state.Copy.Loads
	}
	best, ok := s.Copies(component).Best(func(x state.Copy) bool {
		tooOld := !c.Attempt.Manual && policy.Every > 0 && c.Attempt.At.Sub(x.At) > mayLose(policy, wait)
		isOlder := x.Snapshot.Generation < c.Attempt.Snapshot && x.Snapshot.ID != c.Snapshot
		inUntriedBackup := x.Kind == state.CopyBackup && x.Snapshot.Remote == ""
		standsInForHolders := inUntriedBackup && x.Snapshot.Generation == c.Attempt.Snapshot && c.Attempt.RejectedBy == ""
		return loads(x) && !tooOld && (isOlder || standsInForHolders)
	})
	return *best.Snapshot, ok
}

// HolderPatience returns how long all nodes with a snapshot must have been down before a failover tries an older snapshot.
func HolderPatience(p state.StatePolicy) time.Duration {
	if wait, ever := snapshots.TakeOverDelay(p); ever {
		return wait
	}
	return snapshots.DefaultTakeOver
}

// DescribeFallBack tells the user from which snapshot a service continues after the fallback command cmd. s is the State after the command.
func DescribeFallBack(s *state.State, cmd state.FallBack) string {
	if cmd.Snapshot == 0 {
		return diff.DescribeHandBack(s, s.Custody.At(cmd.Component).Node)
	}
	return diff.DescribeTakeOverAttempt(s, cmd.Component)
}

// relocateAbandonedFailovers moves each service whose take-over was abandoned to the node that has its data again, or to the next node to try.
func (c *composer) relocateAbandonedFailovers() {
	abandoned := func(r state.Instance) bool { return !r.Obsolete && state.Abandoned(c.in.State, r.InstanceSpec) }
	for _, s := range c.services {
		if !query.IsManaged(s) || !slices.ContainsFunc(c.in.State.ServiceInstances(c.in.System, s.Name), abandoned) {
			continue
		}
		held := c.in.State.Custody.At(state.CustodyKey(c.in.System, s.Name, s.Type))
		to, why := held.Node, "it was a temporary replacement for the instance on "+c.in.State.NodeName(held.Node)
		if to == "" {
			to, why = held.Attempt.To, "the take-over failed there"
		}
		if to == "" {
			continue
		}
		for _, m := range c.colocatedServices(s) {
			for _, id := range c.previous[m.Name] {
				c.moved[diff.MovedKey(m.Name, id)] = why
			}
			c.previous[m.Name] = []string{to}
		}
	}
}
