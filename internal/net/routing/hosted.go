package routing

import (
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// withServerPort gives a database inside a server service that server's port, so that the database gets its own route. The server's route is not
// enough: during a move, the new server runs before the database has arrived.
func withServerPort(s *state.State, r *state.Instance) *state.Instance {
	if r.Guest == "" {
		return r
	}
	seen := *r
	seen.InstanceSpec, _ = plan.Hosted(s, r.InstanceSpec)
	return &seen
}

// defaultDatabasePort returns the port that clients of a database type use by default, or 0 for other service types.
func defaultDatabasePort(r *state.Instance) int {
	port, _ := strconv.Atoi(types.Of(r.Spec.Type).Port(nil))
	return port
}
