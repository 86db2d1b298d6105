// Package ledger is the name of activate/registry in release 1ccab31.
//
// Deprecated: Use activate/registry.
package ledger

import "github.com/isonomia-mesh/isonomia/activate/registry"

// Types of release 1ccab31 that have moved.
type (
	Directory = registry.Directory
	Entry     = registry.Entry
	Ledger    = registry.Registry
)

// Functions and variables of release 1ccab31 that have moved.
var (
	Open         = registry.Open
	PackageFiles = registry.PackageFiles
)
