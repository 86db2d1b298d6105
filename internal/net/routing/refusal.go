package routing

import (
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Refuses reports whether connect(2) itself must fail for a route. A client then tries its next host, which few clients do after a reset.
func (t Table) Refuses(r Route) bool { return r.Vacant || t.Peers[r.Node].Unreachable }

func mayBeListening(r *state.Instance, port string) bool {
	return r.Phase.Alive() || r.Phase == state.Lost || reconcile.Serves(*r) || r.Spec.Scopes[port] == state.PortShared
}
