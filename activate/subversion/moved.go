package subversion

import (
	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Outputs returns the values that dependents can use.
//
// Deprecated: Use types.Type.Values.
func Outputs(in activate.Instance) map[string]string {
	return types.Of(Type).Values(in.Service, in.StateDir, in.Settings)
}
