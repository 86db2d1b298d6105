package snapshotstore

import (
	"context"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Aliases for the types that release 1ccab31 exported from this package.
//
// Deprecated: Use the types that they refer to.
type (
	TreeError = tree.Error
	Kind      = tree.Kind
	Xattr     = tree.Xattr
)

// Aliases for the constants that release 1ccab31 exported from this package.
//
// Deprecated: Use the constants that they refer to.
const (
	AvgChunk  = tree.AvgChunk
	Dir       = tree.Dir
	Fifo      = tree.Fifo
	File      = tree.File
	HardLink  = tree.HardLink
	MaxChunk  = tree.MaxChunk
	MaxObject = tree.MaxObject
	MinChunk  = tree.MinChunk
	Symlink   = tree.Symlink
)

// Aliases for the functions and variables that release 1ccab31 exported from this package.
//
// Deprecated: Use the names that they refer to.
var (
	ErrChanged         = directory.ErrChanged
	ErrSpecialFile     = directory.ErrSpecialFile
	ErrBadName         = tree.ErrBadName
	ErrPathTooLong     = tree.ErrPathTooLong
	ErrSymlinkAbsolute = tree.ErrSymlinkAbsolute
	ErrSymlinkEscapes  = tree.ErrSymlinkEscapes
	ErrTooDeep         = tree.ErrTooDeep
	ErrTooManyBytes    = tree.ErrTooManyBytes
	ErrTooManyEntries  = tree.ErrTooManyEntries
	ErrXattrs          = tree.ErrXattrs
)

// FetchWith is the name of Fetch in release 1ccab31.
//
// Deprecated: Use Fetch.
func (s *Store) FetchWith(ctx context.Context, root ID, sources []Source, opts FetchOptions) error {
	return s.Fetch(ctx, root, sources, opts)
}
