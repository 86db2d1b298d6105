// Package repository keeps backups on a remote: encrypted, deduplicated, and pruned without locks. It knows the trees of
// snapshotstore, but nothing of what they mean. docs/internals/REMOTE-FORMAT.md defines the format, and says why writers, readers
// and Prune may run at the same time.
package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
)

// Causes of failures, for errors.Is.
var (
	ErrEmpty      = errors.New("the remote has no backups")
	ErrForeign    = errors.New("the remote holds the backups of another cluster")
	ErrFormat     = errors.New("a newer release wrote this backup data; upgrade isonomia")
	ErrWrongKey   = errors.New("the recovery key does not open this remote")
	ErrUnsigned   = errors.New("the keys on the remote are not signed by this recovery key")
	ErrUnknownKey = errors.New("the backup data is encrypted with an unknown key; a newer recovery key may decrypt it")
	ErrDamaged    = errors.New("damaged")
	ErrListing    = errors.New("the remote's listing is incomplete")
	ErrReadOnly   = remote.ErrReadOnly
)

const (
	defaultGrace = 24 * time.Hour
	// parallelRequests is for small requests, whose time is mostly latency.
	parallelRequests = 8
)

// Scope names a group of trees that share packs, such as the snapshots of one component. It may be any text.
type Scope string

// Options configure a Repository. The zero value is valid.
type Options struct {
	// ReadOnly forbids all writes. Without it, even a read marks a damaged pack, which is safe from any node.
	ReadOnly bool
	// Lock is the period of object lock. The remote must be opened with PutLock of it.
	Lock time.Duration
	// Grace is how long Prune spares new packs, and waits between marking and deleting; default a day.
	Grace time.Duration
	// Now defaults to time.Now.
	Now func() time.Time
	// Deposits returns the trees that the remote holds outside of any backup. Prune keeps them, and Check looks at them. Optional.
	Deposits func(context.Context) ([]Deposit, error)
	// Depositor tells this writer's deposits from those of former writers.
	Depositor string
	// Forget is for a remote that answers listings from memory. After it, the next listing must be a new one. Optional.
	Forget func()
}

// Repository is safe for concurrent use, and needs no Close. Keep it between runs: it caches the index.
type Repository struct {
	remote remote.Store
	ring   KeyRing
	keys   *keySet
	opts   Options

	refreshing *semaphore.Weighted // held while view is replaced
	recording  *semaphore.Weighted // held while the inventory is replaced
	view       atomic.Pointer[view]
	suspects   sync.Map                               // digests of packs that failed a read, and have no mark yet
	readBack   sync.Map                               // when a deposit has verified each pack, by its digest
	committed  atomic.Pointer[map[scopedRoot]closure] // the trees of the last backup
}

// Open writes nothing, and accepts an empty remote. It returns ErrForeign if the remote belongs to another ring.
func Open(ctx context.Context, rem remote.Store, ring KeyRing, opts Options) (*Repository, error) {
	keys, err := ring.keySet()
	if err != nil {
		return nil, err
	}
	opts.Grace = cmp.Or(opts.Grace, defaultGrace)
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.Forget == nil {
		opts.Forget = func() {}
	}
	r := &Repository{remote: rem, ring: ring, keys: keys, opts: opts, refreshing: semaphore.NewWeighted(1), recording: semaphore.NewWeighted(1)}
	r.committed.Store(&map[scopedRoot]closure{})
	if _, err := r.claimed(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// claimed reports whether the remote has this repository's version object.
func (r *Repository) claimed(ctx context.Context) (bool, error) {
	l, err := list(ctx, r.remote, versionDir)
	if err != nil {
		return false, err
	}
	return l.claimedBy(r.ring.Repository, r.opts.ReadOnly)
}

// viewForWriting refreshes the view. The version object sorts last, so a listing that was cut short lacks it.
func (r *Repository) viewForWriting(ctx context.Context, written ...*pack) (*view, error) {
	if r.opts.ReadOnly {
		return nil, ErrReadOnly
	}
	v, err := r.refresh(ctx, written...)
	if err != nil {
		return nil, err
	}
	claimed, err := v.listed.claimedBy(r.ring.Repository, false)
	if err == nil && !claimed {
		err = fmt.Errorf("%w, or the remote was emptied: the listing lacks the file %s, which marks the remote as this cluster's", ErrListing, versionName(r.ring.Repository))
	}
	return v, err
}

// getWhole reads an object and verifies it against the hash at the end of its name.
func getWhole(ctx context.Context, rem remote.Store, name string) ([]byte, error) {
	for range readTries {
		data, err := rem.Get(ctx, name, 0, maxObject)
		if err != nil {
			return nil, naming(name, err)
		}
		if Matches(name, data) {
			return data, nil
		}
	}
	return nil, fmt.Errorf("%s: %w: its content does not match its name", name, ErrDamaged)
}

// Matches reports whether data have the hash at the end of an object's name.
func Matches(name string, data []byte) bool {
	return strings.HasPrefix(digestOf(data).String(), name[strings.LastIndexAny(name, "/-")+1:])
}

// putVerified stores an object and reads it back.
func (r *Repository) putVerified(ctx context.Context, name string, data []byte) error {
	if err := r.remote.Put(ctx, name, data); err != nil {
		return err
	}
	_, err := getWhole(ctx, r.remote, name)
	return err
}

// getDocument reads, decrypts and decodes an object.
func (r *Repository) getDocument(ctx context.Context, name string, kind envelopeKind, into any) error {
	data, err := getWhole(ctx, r.remote, name)
	if err == nil {
		data, err = r.keys.open(kind, data)
	}
	if err == nil {
		err = parseDocument(data, into)
	}
	return naming(name, err)
}

// naming makes sure that an error, if there is one, names an object.
func naming(name string, err error) error {
	if err == nil || strings.Contains(err.Error(), name) {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// isUnreadable tells the faults of one object from those of the remote, which may pass.
func isUnreadable(err error) bool {
	return isLost(err) || errors.Is(err, ErrUnknownKey) || errors.Is(err, ErrFormat)
}

func isLost(err error) bool { return errors.Is(err, ErrDamaged) || errors.Is(err, remote.ErrNotFound) }

// inParallel calls f for the items, up to limit at a time, until one call fails.
func inParallel[T any](ctx context.Context, limit int, items []T, f func(ctx context.Context, i int, item T) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(limit)
	for i, item := range items {
		if running.Err() != nil {
			break
		}
		group.Go(func() error { return f(running, i, item) })
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

type set[T comparable] map[T]bool

// add reports whether v is new.
func (s set[T]) add(v T) bool {
	was := s[v]
	s[v] = true
	return !was
}
