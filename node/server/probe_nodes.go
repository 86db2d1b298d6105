package server

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

var callRefreshNodeFacts = rpc.Call[rpc.None, rpc.None]{Pattern: "POST /look-again", From: rpc.Managers, Idempotent: true, Timeout: 4 * time.Second}

// modelPlacementError is the error for a model that parses, but cannot be placed on the nodes as State describes them.
type modelPlacementError struct{ error }

func (e modelPlacementError) Unwrap() error { return e.error }

// refreshAllNodeFacts makes the nodes refresh their attributes in State. Nodes that do not answer keep their old attributes.
func (n *Server) refreshAllNodeFacts(ctx context.Context, s *state.State) {
	up := slices.DeleteFunc(nodeIDsSortedByName(s), func(id string) bool { return !s.Nodes.At(id).Takes() })
	rpc.OnEach(ctx, callRefreshNodeFacts, n.present, up, rpc.None{}, n.refreshNodeFacts)
}

func (n *Server) refreshNodeFacts(ctx context.Context, _ rpc.None) (rpc.None, error) {
	if n.cfg.LookAgain == nil {
		return rpc.None{}, nil
	}
	return rpc.None{}, n.cfg.LookAgain(ctx)
}

func haveSameNodeAttributes(before, after *state.State) bool {
	for id, n := range after.Nodes.All() {
		if !maps.Equal(n.Attributes, before.Nodes.At(id).Attributes) {
			return false
		}
	}
	return true
}
