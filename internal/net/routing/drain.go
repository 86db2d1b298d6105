package routing

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// IngressDrain returns how long an instance that is about to stop must be able to finish the requests of an ingress; 0 if it gets none.
func IngressDrain(s *state.State, r state.Instance) time.Duration {
	ingresses, siblings := s.Systems.At(r.System).AllIngresses(), s.ServiceInstances(r.System, r.Service)
	// State forgets where an ingress has led before, so any service that leaves the system may have had its requests.
	removed := !slices.ContainsFunc(siblings, func(other state.Instance) bool { return !other.Obsolete })
	switch {
	case len(ingresses) == 0 || r.Update == nil || !removed && !IsPublished(s, r.System, r.Service):
		return 0
	case removed || slices.ContainsFunc(siblings, func(other state.Instance) bool { return other.Node != r.Node && other.Answers() }):
		return r.Update.Drain
	case !r.Obsolete: // its route may stay as it is, and then pools go on sending
		return min(r.Update.Drain, PoolAge+loneDrain)
	}
	return min(r.Update.Drain, loneDrain)
}

// loneDrain is short, because new requests wait meanwhile.
const loneDrain = 2 * PoolAge
