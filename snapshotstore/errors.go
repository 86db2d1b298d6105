package snapshotstore

import (
	"errors"
	"fmt"
	"strings"
)

// Reasons that callers may test for, with errors.Is.
var (
	ErrMissing = errors.New("object is not in the store")
	ErrInUse   = errors.New("the node's store is in use by another process")
	ErrClosed  = errors.New("store is closed")
	ErrNoKey   = errors.New("the node's store has no encryption key for the object")
	ErrFormat  = errors.New("unknown store format")
)

// MissingError names an object that the store does not have. It is ErrMissing.
type MissingError struct{ ID ID }

func (e *MissingError) Error() string        { return fmt.Sprintf("object %s: %v", e.ID, ErrMissing) }
func (e *MissingError) Is(target error) bool { return target == ErrMissing }

// CorruptError names an object whose bytes do not match its ID.
type CorruptError struct {
	ID     ID
	Where  string // the file name of the pack, "" if the bytes came from elsewhere
	Reason string
}

func (e *CorruptError) Error() string {
	reason := strings.TrimPrefix(e.Reason, errDamaged.Error()+": ")
	if e.Where == "" {
		return fmt.Sprintf("object %s is damaged: %s", e.ID, reason)
	}
	return fmt.Sprintf("object %s in %s is damaged: %s", e.ID, e.Where, reason)
}

// SourceError says why Fetch stopped asking a source.
type SourceError struct {
	Source string
	Err    error
}

func (e *SourceError) Error() string { return fmt.Sprintf("source %q: %v", e.Source, e.Err) }
func (e *SourceError) Unwrap() error { return e.Err }

// InUseError is an ErrInUse that names the process that holds the lock.
type InUseError struct {
	Dir    string
	Holder string // may be empty
}

func (e *InUseError) Error() string {
	if e.Holder == "" {
		return fmt.Sprintf("open store %q: %v", e.Dir, ErrInUse)
	}
	return fmt.Sprintf("open store %q: %v (%s)", e.Dir, ErrInUse, e.Holder)
}
func (e *InUseError) Is(target error) bool { return target == ErrInUse }
