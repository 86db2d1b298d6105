package node

import "github.com/isonomia-mesh/isonomia/node/build"

// Functions and variables of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
var (
	RunBuildSandbox = build.RunSandbox
)
