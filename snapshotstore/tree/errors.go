package tree

import (
	"errors"
	"fmt"
)

// Reasons to refuse an entry, for errors.Is.
var (
	ErrBadName         = errors.New("bad name")
	ErrSymlinkAbsolute = errors.New("symlink is absolute")
	ErrSymlinkEscapes  = errors.New("symlink leads out of the tree")
	ErrTooDeep         = errors.New("too many levels of directories")
	ErrPathTooLong     = errors.New("path too long")
	ErrTooManyEntries  = errors.New("too many entries")
	ErrTooManyBytes    = errors.New("too many bytes")
	ErrXattrs          = errors.New("extended attributes of more than 64 KiB")
)

// EntryError names the entry that could not be read, written or accepted. Err wraps one of the reasons above or an
// error of the file system.
type EntryError struct {
	Path string // relative to the root of the tree, "." for the root itself
	Err  error
}

func (e *EntryError) Error() string { return fmt.Sprintf("entry %q: %v", e.Path, e.Err) }
func (e *EntryError) Unwrap() error { return e.Err }

// At wraps err in an *EntryError with that path. It returns nil and an existing *EntryError unchanged.
func At(path string, err error) error {
	var e *EntryError
	if err == nil || errors.As(err, &e) {
		return err
	}
	return &EntryError{path, err}
}

// Error reports an object that is intact but invalid at its position in the tree. The tree was built wrongly, so
// fetching the object again does not help.
type Error struct {
	ID     ID
	Reason string
}

func (e *Error) Error() string {
	return fmt.Sprintf("the snapshot or package is damaged: its directory structure is invalid (tree object %s: %s)", e.ID, e.Reason)
}
