package config

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// database reads which engine the image of a service runs.
func (r *reader) database(d *serviceDecl, a *attribute) {
	all := []string{string(state.EnginePostgreSQL), string(state.EngineMySQL), string(state.EngineRedis), string(state.EngineNone)}
	switch engine := r.oneOf(a, all, "", "database cannot be %q"); {
	case engine == "" || d.badType:
	case !d.HasImage() || d.Type != types.Process:
		r.rep.fail(a.nameAt, imageHint, "service %q has the attribute database, which is only for a database server that runs from an image", d.Name)
	default:
		d.Run.Launch.Database = state.Engine(engine)
	}
}
