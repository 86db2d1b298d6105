package activate

import (
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Constants of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
const (
	DefaultTimeout       = types.HealthTimeout
	DefaultGrace         = types.Grace
	DefaultInterval      = types.HealthInterval
	DefaultStartDeadline = types.StartDeadline
)
