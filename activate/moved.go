package activate

import (
	"github.com/isonomia-mesh/isonomia/model/types"
)

// These constants of release 1ccab31 have moved to package types.
//
// Deprecated: Use the constants of package types.
const (
	DefaultTimeout       = types.HealthTimeout
	DefaultGrace         = types.Grace
	DefaultInterval      = types.HealthInterval
	DefaultStartDeadline = types.StartDeadline
)
