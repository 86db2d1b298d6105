package routing

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// IngressDrain returns how long an instance that is about to stop must be able to finish the requests of an ingress; 0 if it gets none.
func IngressDrain(s *state.State, r state.Instance) time.Duration {
	published := slices.ContainsFunc(s.Systems.At(r.System).AllIngresses(), func(in state.Ingress) bool {
		return slices.ContainsFunc(in.Backends(), func(b state.IngressBackend) bool { return b.Service == r.Service })
	})
	switch {
	case !published || r.Update == nil:
		return 0
	case slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(other state.Instance) bool { return other.Node != r.Node && other.Answers() }):
		return r.Update.Drain
	}
	return min(r.Update.Drain, 2*PoolAge) // new requests wait meanwhile
}
