package snapshotstore

import (
	"context"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Types of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
type (
	TreeError = tree.Error
	Kind      = tree.Kind
	Xattr     = tree.Xattr
)

// Constants of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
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

// Functions and variables of release 1ccab31 that have moved.
//
// Deprecated: Use the names on the right.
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
