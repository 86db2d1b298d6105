package routing

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// IngressDrain returns how long a stopping instance must keep running to finish requests from an ingress, or 0 if it gets no such requests.
func IngressDrain(s *state.State, r state.Instance) time.Duration {
	ingresses, siblings := s.Systems.At(r.System).AllIngresses(), s.ServiceInstances(r.System, r.Service)
	// State does not remember an ingress's earlier backends, so any service that is being removed may have received its requests.
	removed := !slices.ContainsFunc(siblings, func(other state.Instance) bool { return !other.Obsolete })
	switch {
	case len(ingresses) == 0 || r.Update == nil || !removed && !IsPublished(s, r.System, r.Service):
		return 0
	case removed || slices.ContainsFunc(siblings, func(other state.Instance) bool { return other.Node != r.Node && other.Answers() }):
		return r.Update.Drain
	case !r.Obsolete: // the route may stay unchanged, and then the ingress keeps sending requests over pooled connections for PoolAge
		return min(r.Update.Drain, PoolAge+drainTimeOfSoleInstance)
	}
	return min(r.Update.Drain, drainTimeOfSoleInstance)
}

// drainTimeOfSoleInstance is the drain time if no other node serves the service. It is short, because new requests wait meanwhile.
const drainTimeOfSoleInstance = 2 * PoolAge
