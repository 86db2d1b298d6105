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

// ValidIDs parses the texts that are ids. It leaves out the others, which name nothing in a store.
func ValidIDs(texts []string) (ids []ID) {
	for _, text := range texts {
		if id, err := ParseID(text); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// TreeInfo describes a whole tree.
type TreeInfo struct {
	Root ID
	Totals
}
