// Package remote stores named, immutable objects in an S3 bucket, on an SFTP server or in a directory. It knows nothing
// of their contents. DESIGN.md has the rules of each backend.
package remote

import (
	"context"
	"errors"
	"time"
)

// Store is an open backup remote. It is safe for concurrent use, and retries temporary failures.
//
// A name is a path of letters, digits, '.', '_' and '-', in which no element begins with a dot. A name always refers to the same content: in a
// versioned bucket, every method acts on the oldest version and ignores delete markers. An attacker with the login could write a name first, so new
// names must not be predictable.
type Store interface {
	// Put stores an object atomically and durably. It may be repeated with the same data, and does not retain the data slice.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns up to length bytes from offset. To read a whole object, pass its largest possible size; only the real size is allocated.
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List returns the objects whose names begin with prefix, at any depth, sorted by name.
	List(ctx context.Context, prefix string) ([]Object, error)
	// Delete removes an object with all its versions, or returns ErrLocked. Deleting a missing object is not an error.
	Delete(ctx context.Context, name string) error
	// ExtendLock locks an object at least until the given time. Without Options.Lock it does nothing.
	ExtendLock(ctx context.Context, name string, until time.Time) error
	// Close releases the connections.
	Close() error
}

// Object describes one stored object in the result of Store.List.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time // the modification time, by the remote's clock
	// MayBeHidden says that a delete marker or a different-looking version lies on top of the object. IsHidden decides.
	MayBeHidden bool
}

// Options are the settings of a Store. The zero value is valid.
type Options struct {
	// Create creates the directory or bucket if it is missing. Use it only when adding a remote; later, a missing one must give ErrMissing.
	Create bool
	// ReadOnly makes Put, Delete and ExtendLock return ErrReadOnly.
	ReadOnly bool
	// Lock is how long each new object is locked, in compliance mode. Set it only after Probe has passed with it:
	// some providers destroy an object when they are asked to lock it.
	Lock time.Duration
	// UploadRate and DownloadRate limit all calls together, in bytes per second. 0 means no limit.
	UploadRate, DownloadRate int64
	// Throttle, if set, is called before each n bytes of an upload, and may block. It allows a rate limit that changes over time.
	Throttle func(ctx context.Context, n int) error
	// Timeout ends an attempt that makes no progress for this long. It doubles with each retry. The default is 30 s.
	Timeout time.Duration
	// RetryFor is how long a call is retried after its first failure. The default is a minute; a negative value disables retries.
	RetryFor time.Duration
	// Meter, if set, counts the requests and their bytes.
	Meter *Meter
}

// The causes of failures, for errors.Is. Only ErrUnavailable is retried.
var (
	ErrNotFound    = errors.New("no such object")
	ErrMissing     = errors.New("the remote is missing")
	ErrLogin       = errors.New("wrong login")
	ErrDenied      = errors.New("permission denied")
	ErrFull        = errors.New("the remote is full")
	ErrCapped      = errors.New("the provider's cap on downloads or requests has been reached")
	ErrUnavailable = errors.New("the remote is unavailable")
	ErrClockSkew   = errors.New("the clocks of this machine and the remote differ")
	ErrUntrusted   = errors.New("the server is not trusted")
	ErrLocked      = errors.New("the object is locked")
	ErrReadOnly    = errors.New("the remote is read-only")
	ErrUnsupported = errors.New("not supported by the remote")
	ErrLifecycle   = errors.New("expires or archives old objects, which new backups still use")
)
