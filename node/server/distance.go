package server

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// mirrorLatencyWarnings warns if the latency between its two nodes would slow down a mirror that the plan creates or moves.
func (n *deploys) mirrorLatencyWarnings(ctx context.Context, s *state.State, p plan.Plan, stakes *plan.Stakes) []string {
	primary, replica := stakes.MirrorNodes()
	if replica == "" || !slices.ContainsFunc(p.Added, state.InstanceSpec.IsMirror) {
		return nil
	}
	trip, err := rpc.On(ctx, callRoundTrip, n.nodes, primary, replica, n.roundTrip)
	if err != nil { // a plan does not fail for a warning
		return nil
	}
	return health.SlowMirror(s.NodeName(primary), s.NodeName(replica), trip)
}

// roundTrip returns the round-trip time from this node to another, or 0 if it is unknown.
func (n *deploys) roundTrip(ctx context.Context, node string) (time.Duration, error) {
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
