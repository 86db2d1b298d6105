package snapshotstore

import (
	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Aliases for the types of subpackages that appear in the methods of Store.
type (
	ID         = tree.ID
	Totals     = tree.Totals
	Limits     = tree.Limits
	EntryError = tree.EntryError
	Change     = tree.Change

	RestoreOptions = directory.RestoreOptions
	RestoreInfo    = directory.RestoreInfo
	VerifyOptions  = directory.VerifyOptions
	Difference     = directory.Difference
)

// ErrTar is archive.ErrTar, for errors.Is.
var ErrTar = archive.ErrTar

// ParseID reads what ID.String returns.
func ParseID(s string) (ID, error) { return tree.ParseID(s) }

// TreeInfo describes a whole tree.
type TreeInfo struct {
	Root ID
	Totals
}
