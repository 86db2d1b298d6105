package observe

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// pressureReports keeps each node's last resource pressure report, because an overloaded node may not answer the next request.
type pressureReports struct {
	mu sync.Mutex // guards the fields; their maps are replaced, and never changed
	// Both maps are keyed by node id.
	reports map[string]health.HeardPressure
	memory  plan.MemoryUse
}

func (h *pressureReports) add(s *state.State, news map[string]health.Pressure) {
	h.mu.Lock()
	defer h.mu.Unlock()
	reports := map[string]health.HeardPressure{}
	maps.Copy(reports, h.reports)
	maps.DeleteFunc(reports, func(_ string, p health.HeardPressure) bool { return time.Since(p.At) > health.PressureSpan })
	memory := plan.MemoryUse{}
	for id := range reports {
		memory[id] = h.memory[id]
	}
	for id, p := range news {
		if hasMeasured := p.Memory > 0; hasMeasured {
			reports[id] = health.HeardPressure{Pressure: p, At: time.Now()}
			memory[id] = p.NodeMemory(s, id)
		}
	}
	h.reports = reports
	h.memory = memory
}

func (h *pressureReports) all() map[string]health.HeardPressure {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.reports
}

// MemoryUse returns the memory use that the nodes last reported. It makes no network calls.
func (n *Observer) MemoryUse() plan.MemoryUse {
	n.pressures.mu.Lock()
	defer n.pressures.mu.Unlock()
	return n.pressures.memory
}

// FetchMemoryUse asks all nodes for their memory use, and returns MemoryUse.
func (n *Observer) FetchMemoryUse(ctx context.Context, s *state.State) plan.MemoryUse {
	n.fetchPressureReports(ctx, s, cluster.MemberIDs(s), cluster.ObservePatience)
	return n.MemoryUse()
}

func (n *Observer) fetchPressureReports(ctx context.Context, s *state.State, nodes []string, patience time.Duration) {
	news, _ := rpc.OnEach(ctx, callPressure.Within(patience), n.Cluster.Present, nodes, struct{}{}, n.localResourcePressure).Split()
	n.pressures.add(s, news)
}

func (n *Observer) localResourcePressure(context.Context, struct{}) (health.Pressure, error) {
	return n.Meter.Pressure().Brief(), nil
}

// PollVoterPressure has each voter collect the other voters' pressure reports, so that a new leader can explain why the old one failed. The leader
// collects all reports when it looks for problems.
func (n *Observer) PollVoterPressure(ctx context.Context) error {
	const (
		pause    = 15 * time.Second
		patience = 5 * time.Second
	)
	for wait.For(ctx, pause); ctx.Err() == nil; wait.For(ctx, pause) {
		if voters := n.Cluster.Voters(); slices.Contains(voters, n.Cluster.Self) && n.Cluster.Raft.Leader() != n.Cluster.Self {
			n.fetchPressureReports(ctx, n.Cluster.State(), voters, patience)
		}
	}
	return nil
}
