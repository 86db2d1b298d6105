package plan

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// OlderCopy returns the snapshot to try when a take-over's present one is of no use. An automatic take-over keeps to the age
// that its policy allows.
func OlderCopy(s *state.State, component string) (state.Snapshot, bool) {
	c := s.Custody.At(component)
	system, service, _ := state.SplitCustodyKey(component)
	policy := s.Policy(system, service)
	wait, _ := takeOverAfter(policy)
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

// HolderPatience returns how long the holders of a copy must have been fenced before a take-over tries an older one.
func HolderPatience(p state.StatePolicy) time.Duration {
	if wait, ever := takeOverAfter(p); ever {
		return wait
	}
	return DefaultTakeOver
}

// DescribeFallBack says with which data a service goes on. s is the State after the command.
func DescribeFallBack(s *state.State, cmd state.FallBack) string {
	if cmd.Snapshot == 0 {
		return describeHandBack(s, s.Custody.At(cmd.Component).Node)
	}
	return describeAttempt(s, cmd.Component)
}

func describeHandBack(s *state.State, node string) string {
	return fmt.Sprintf("the take-over is called off: %s is back, and its state goes on with all the data that it has there", s.NodeName(node))
}

func describeAttempt(s *state.State, component string) string {
	a := s.Custody.At(component).Attempt
	system, service, container := state.SplitCustodyKey(component)
	text := GoesOnFrom(s, s.Snapshots.At(state.SnapshotKey(system, service, container, a.Snapshot)), a.From)
	if a.Why != "" {
		return a.Why + "; " + text
	}
	return text
}

// describeTimeline says with which data instance r starts, which replaces one of another timeline.
func (p *Plan) describeTimeline(s *state.State, old, r state.InstanceSpec) string {
	switch c := s.Custody.At(r.CustodyKey()); {
	case c.Timeline != r.Spec.Timeline:
	case s.Replication.At(r.CustodyKey()).Forks:
		return "commits that are missing from the promoted replica are lost"
	case c.TakingOver():
		return describeAttempt(s, r.CustodyKey())
	case c.Node != "" && state.Abandoned(s, old):
		return describeHandBack(s, c.Node)
	}
	if why, taken := describeTakeOver(s, r, old.Node); taken {
		return why
	}
	return describeReturn(s, r, p.Returns)
}

// followFallBacks sends the services of abandoned take-overs to the node that has their data again, or that should try next.
func (c *composer) followFallBacks() {
	abandoned := func(r state.Instance) bool { return !r.Obsolete && state.Abandoned(c.in.State, r.InstanceSpec) }
	for _, s := range c.services {
		if !isManaged(s) || !slices.ContainsFunc(c.in.State.ServiceInstances(c.in.System, s.Name), abandoned) {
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
		for _, m := range c.placedWith(s) {
			for _, id := range c.previous[m.Name] {
				c.moved[movedKey(m.Name, id)] = why
			}
			c.previous[m.Name] = []string{to}
		}
	}
}
