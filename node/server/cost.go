package server

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// plannedFailureCost returns the downtime and data loss that a node failure would cause after a change, with warnings. It also adds a new mirror's size to
// the plan, because that depends on the same choice of nodes.
func (n *deploys) plannedFailureCost(ctx context.Context, s *state.State, u *change, voters plan.Voters) (*api.FailureCost, []string) {
	d := u.draft
	in, isAdjustment := s.Intent(u.plan.System, d.Intent)
	if !isAdjustment {
		in = state.Intent{System: u.plan.System, Source: d.Source, Packages: d.Packages, Schemas: d.Schemas, Excluded: d.Excluded}
	}
	if d.Scaled != nil {
		in.Scaled = d.Scaled
	}
	m := u.model
	if m == nil {
		var diags config.Diagnostics
		if m, diags = plan.StoredModel(ParseModel, s, in); diags.HasErrors() {
			return nil, nil
		}
	}
	stakes := u.plan.Stakes(s, in, m, voters, time.Now())
	if stakes == nil {
		return nil, nil
	}
	u.plan.TellMirrorSize(s, stakes)
	cost := view.FailureCost(s, in, stakes.CostOfAny())
	if isAdjustment {
		return cost, nil
	}
	return cost, append(stakes.Disagreements(in.Source), n.mirrorLatencyWarnings(ctx, s, u.plan, stakes)...)
}

// keepsFailureCost reports whether a node failure would cost the same downtime and data after a change as before. after comes from plannedFailureCost.
func keepsFailureCost(s *state.State, u change, after *api.FailureCost, voters plan.Voters) bool {
	switch u.draft.Kind {
	case state.KindRestart, state.KindStop, state.KindStart, state.KindRun:
		return true
	}
	system := u.plan.System
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	m, diags := plan.StoredModel(ParseModel, s, in)
	if after == nil || diags.HasErrors() {
		return false
	}
	unchanged := plan.Plan{System: system}
	stakes := unchanged.Stakes(s, in, m, voters, time.Now())
	return stakes != nil && isSameFailureCost(view.FailureCost(s, in, stakes.CostOfAny()), after)
}

// isSameFailureCost ignores on which nodes the services are, and how old their copies are at the moment.
func isSameFailureCost(a, b *api.FailureCost) bool {
	sameDowntime := a.Downtime == b.Downtime && a.DownSeconds == b.DownSeconds && a.QuorumLost == b.QuorumLost && slices.Equal(a.Down, b.Down)
	sameLoss := a.Loss == b.Loss && a.Copy == b.Copy && a.CopyEverySeconds == b.CopyEverySeconds && slices.Equal(a.Lost, b.Lost)
	return sameDowntime && sameLoss
}

// currentFailureCost returns the downtime and data loss if these nodes failed now. Without nodes, it considers the failure of any one node.
func currentFailureCost(s *state.State, system string, voters plan.Voters, dead ...string) *api.FailureCost {
	stakes := plan.StakesOf(ParseModel, s, system, voters, time.Now())
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	switch {
	case stakes == nil, state.IsUnmountable(s, state.MirrorKey(system)): // the system is down already, and no copy may be usable
		return nil
	case len(dead) == 0:
		return view.FailureCost(s, in, stakes.CostOfAny())
	}
	return view.FailureCost(s, in, stakes.CostOf(dead...), dead...)
}

// failureCostCache caches each system's failure cost, so that polling the status does not parse the model each time.
type failureCostCache struct {
	bySystem sync.Map // values are cachedFailureCost
}

type cachedFailureCost struct {
	inputs failureCostInputs
	at     time.Time
	cost   *api.FailureCost
}

type failureCostInputs struct {
	system state.System
	index  uint64 // State's log index; 0 during a deployment, which changes State all the time
	voters string
}

// failureCostCacheTTL bounds the use of a cached cost, because copies grow old without a change of State.
const failureCostCacheTTL = 10 * time.Second

func (c *failureCostCache) costOf(s *state.State, system string, voters plan.Voters) *api.FailureCost {
	sys, deployed := s.Systems.Get(system)
	if !deployed {
		return nil
	}
	inputs := failureCostInputs{system: sys, voters: strings.Join(voters.Up, " ")}
	if in, _ := s.Intent(system, sys.Intent); in.Outcome != state.Running {
		inputs.index = s.Index
	}
	entry, _ := c.bySystem.Load(system)
	had, _ := entry.(cachedFailureCost)
	if had.inputs != inputs || time.Since(had.at) > failureCostCacheTTL {
		had = cachedFailureCost{inputs, time.Now(), currentFailureCost(s, system, voters)}
		c.bySystem.Store(system, had)
	}
	return had.cost
}

// mirrorLatencyWarnings warns if the latency between its two nodes would slow down a mirror that the plan creates or moves.
func (n *deploys) mirrorLatencyWarnings(ctx context.Context, s *state.State, p plan.Plan, stakes *plan.Stakes) []string {
	primary, replica := stakes.MirrorNodes()
	if replica == "" || !slices.ContainsFunc(p.Added, state.InstanceSpec.IsMirror) {
		return nil
	}
	trip, err := rpc.On(ctx, callRoundTrip, n.nodes, primary, replica, n.roundTripTimeTo)
	if err != nil { // a plan does not fail for a warning
		return nil
	}
	return health.SlowMirror(s.NodeName(primary), s.NodeName(replica), trip)
}

func (n *deploys) roundTripTimeTo(ctx context.Context, node string) (time.Duration, error) {
	if _, known := n.mesh.Sample(node); !known && n.fsm.State().IsMember(node) {
		ctx, cancel := context.WithTimeout(ctx, latencyProbeTimeout)
		defer cancel()
		if err := n.mesh.Probe(ctx, node); err != nil {
			return 0, err
		}
	}
	sample, _ := n.mesh.Sample(node)
	return sample.RTT, nil
}
