package agent

import (
	"github.com/isonomia-mesh/isonomia/internal/pgserver"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// stateOf returns the state directory of an instance.
func (p paths) stateOf(r state.InstanceSpec) string {
	if r.Spec.Type == pgserver.Type {
		return p.state(r.System, r.Service+pgserver.DirSuffix)
	}
	return p.state(r.System, r.Service)
}

// server returns the state directory of a PostgreSQL server, by the key of its custody.
func (p paths) server(component string) pgserver.Layout {
	system, service, _ := state.SplitCustodyKey(component)
	return pgserver.Layout(p.state(system, service+pgserver.DirSuffix))
}
