package keeper

import (
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/linux/priority"
)

// These types of release 1ccab31 have moved to package logs.
//
// Deprecated: Use the types of package logs.
type (
	Line        = logs.Line
	ReadOptions = logs.Options
)

// These functions of release 1ccab31 have moved to other packages.
//
// Deprecated: Use the functions of packages logs and priority.
var (
	ParseLine = logs.Parse
	ReadLog   = logs.Read
	Renice    = priority.Renice
)
