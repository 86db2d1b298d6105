package steering

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/floating"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// addressClaimRefreshInterval is how often the agent confirms this node's floating addresses to the keeper (process supervisor).
const addressClaimRefreshInterval = time.Second

// Hold tells the keeper (process supervisor) which floating addresses this node should hold, until ctx ends. Without any, it sets no timer.
func (m *Manager) Hold(ctx context.Context) error {
	changed, stop := m.cfg.Changes()
	defer stop()
	var seen steeringStateInputs
	var claims []serving.Claim
	for next := time.Now(); ctx.Err() == nil; wait.Until(ctx, next, changed) {
		s, before := m.cfg.Known(), claims
		if stateInputsOf(s) != seen {
			seen, claims = stateInputsOf(s), serving.Claims(s, m.cfg.Node)
		}
		if slices.Equal(claims, before) && (next.IsZero() || time.Now().Before(next)) {
			continue
		}
		if next = time.Now().Add(addressClaimRefreshInterval); m.sendFloatingAddressClaims(ctx, s, claims) && len(claims) == 0 {
			next = time.Time{}
		}
	}
	return nil
}

// sendFloatingAddressClaims tells the keeper (process supervisor) which addresses to hold. It returns false if the call must be repeated.
func (m *Manager) sendFloatingAddressClaims(ctx context.Context, s *state.State, claims []serving.Claim) bool {
	current := m.cfg.HasLeader() && !s.Nodes.At(m.cfg.Node).Down
	statuses, err := m.cfg.SetFloating(ctx, floating.Claims{Epoch: s.Cluster.Epoch, Index: s.Index, Current: current, Addresses: claims})
	if err != nil {
		m.cfg.Log.Debug("cannot hand the floating addresses to the keeper process", "err", err)
		return false
	}
	var obstacles []state.Obstacle
	for _, claim := range claims {
		status := statuses[claim.IP]
		if status.Unable != "" {
			obstacles = append(obstacles, state.Obstacle{Kind: state.ObstacleAddress, Host: claim.IP.String(), Detail: status.Unable})
		} else if status.TakenBy != "" && current {
			obstacles = append(obstacles, state.Obstacle{Kind: state.ObstacleAddressTaken, Host: claim.IP.String(), Detail: status.TakenBy})
		}
	}
	m.obstacles.Store(&obstacles)
	return current && len(statuses) == len(claims) // if the counts differ, the keeper (process supervisor) has address claims from a newer State than s
}

// Obstacles returns the reasons why this node cannot hold its floating addresses.
func (m *Manager) Obstacles() []state.Obstacle {
	if all := m.obstacles.Load(); all != nil {
		return *all
	}
	return nil
}
