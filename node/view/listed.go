package view

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Listed returns the instances of a system that people see. It omits those that State only remembers for the return of their node.
func Listed(s *state.State, system string) []state.Instance {
	return slices.DeleteFunc(s.SystemInstances(system), func(r state.Instance) bool { return r.IsDisplaced() && !state.MustSave(s, r) })
}
