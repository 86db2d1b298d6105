package routing

import (
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// hosted gives a database inside a server service the port of that server, and so a route of its own. The server's route
// would not do: in a move the new server runs before the database is there.
func hosted(s *state.State, r *state.Instance) *state.Instance {
	if r.Guest == "" {
		return r
	}
	seen := *r
	seen.InstanceSpec, _ = plan.Hosted(s, r.InstanceSpec)
	return &seen
}

// usualPort returns the port that the clients of a database try by default; 0 for other types.
func usualPort(r *state.Instance) int {
	port, _ := strconv.Atoi(types.Of(r.Spec.Type).Port(nil))
	return port
}
