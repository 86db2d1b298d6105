package keeper

import (
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/linux/priority"
)

// Types of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
type (
	Line        = logs.Line
	ReadOptions = logs.Options
)

// Functions and variables of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
var (
	ParseLine = logs.Parse
	ReadLog   = logs.Read
	Renice    = priority.Renice
)
