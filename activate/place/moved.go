// Package place is the name of activate/statedir in release 1ccab31.
//
// Deprecated: Use activate/statedir.
package place

import (
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// Types of release 1ccab31 that have moved.
type (
	InUseError = statedir.InUseError
	Owner      = statedir.Owner
	Place      = statedir.Place
)

// Functions and variables of release 1ccab31 that have moved.
var (
	SyncDir   = durable.SyncDir
	WriteFile = durable.WriteFile
	Adopt     = statedir.Adopt
	CopyFile  = statedir.CopyFile
	Give      = statedir.Give
	OwnerOf   = statedir.OwnerOf
	Replace   = statedir.Replace
	SyncTree  = statedir.SyncTree
	Take      = statedir.Take
)
