package config

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// readDatabaseEngine reads the attribute database, which names the database engine that a service's image runs.
func (r *reader) readDatabaseEngine(d *serviceDecl, a *attribute) {
	all := []string{string(state.EnginePostgreSQL), string(state.EngineMySQL), string(state.EngineRedis), string(state.EngineNone)}
	switch engine := r.oneOf(a, all, "", "database cannot be %q"); {
	case engine == "" || d.badType:
	case !d.HasImage() || d.Type != types.Process:
		r.rep.fail(a.nameAt, imageHint, "service %q has the attribute database, which is only for a database server that runs from an image", d.Name)
	default:
		d.Run.Launch.Database = state.Engine(engine)
	}
}
