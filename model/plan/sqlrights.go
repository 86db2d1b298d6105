package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// ConfinedSQL reports whether the SQL files of an instance's package have rights on their own database only.
func ConfinedSQL(s *state.State, r state.InstanceSpec) bool {
	if chosen := types.SQLRights.In(r.Spec.Settings); chosen != "" {
		return chosen != types.SQLServer
	}
	return !s.KeepsServerSQL(r.CustodyKey())
}

func checkSQLRights(c *composer, s *config.Service, r state.InstanceSpec) {
	switch chosen := types.SQLRights.In(r.Spec.Settings); {
	case chosen == "" || !types.Of(s.Type).HasLogin():
	case chosen != types.SQLDatabase && chosen != types.SQLServer:
		c.fail(s.Range, fmt.Sprintf("service %q has %s = %.40q", s.Name, types.SQLRights, chosen), fmt.Sprintf("Write %q or %q.", types.SQLDatabase, types.SQLServer))
	case !c.in.State.ConfinesSQL():
		c.fail(s.Range, fmt.Sprintf("service %q has the setting %s, which not all nodes support yet", s.Name, types.SQLRights), upgradeHint)
	}
}

// tellSQLRights returns a warning for each service whose SQL has the whole server although its model does not say so.
func tellSQLRights(s *state.State, wanted specs) (out []string) {
	if len(s.Cluster.ServerSQL) == 0 {
		return nil
	}
	for _, r := range wanted {
		if r.Spec.Package != "" && types.Of(r.Spec.Type).HasLogin() && types.SQLRights.In(r.Spec.Settings) == "" && s.KeepsServerSQL(r.CustodyKey()) {
			out = append(out, fmt.Sprintf("the SQL files of %s still have rights on every database of the server: set %s = %q in the service's settings to limit them to the service's own database, or %q to keep these rights",
				r.Service, types.SQLRights, types.SQLDatabase, types.SQLServer))
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
