// Package repository is the storage format for backups on a remote: encrypted, deduplicated, and pruned without locks. It stores the file trees of
// package snapshotstore without interpreting them. docs/internals/REMOTE-FORMAT.md defines the format, and explains why writers, readers and Prune
// may run at the same time.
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

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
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
	defaultGracePeriod = 24 * time.Hour
	// parallelRequests is how many small requests run at once. Their time is mostly latency.
	parallelRequests = 8
)

// Scope names a group of file trees that share pack files, such as the snapshots of one service. It may be any text.
type Scope string

// Options configure a Repository. The zero value is valid.
type Options struct {
	// ReadOnly forbids all writes. Without it, even a read may upload a mark for a damaged pack, which is safe from any node.
	ReadOnly bool
	// Lock is how long objects must stay under S3 object lock. Open the remote with PutLock(Lock) as its lock duration.
	Lock time.Duration
	// Grace is how long Prune keeps new packs, and how long it waits between marking and deleting a pack. The default is a day.
	Grace time.Duration
	// Now returns the current time. It defaults to time.Now.
	Now func() time.Time
	// Deposits, if set, returns the trees that the remote holds outside of any backup. Prune keeps them, and Check verifies them.
	Deposits func(context.Context) ([]Deposit, error)
	// Depositor identifies this cluster, to tell its deposits from those of clusters that wrote to the remote earlier.
	Depositor string
	// Forget, if set, is called when the next listing must come from the remote itself rather than from a cache.
	Forget func()
}

// Repository reads and writes the backups on one remote. It is safe for concurrent use and needs no Close. Reuse it: it caches the index.
type Repository struct {
	remote remote.Store
	ring   KeyRing
	keys   *keySet
	opts   Options

	refreshing *semaphore.Weighted // a lock, held while the cached view of the remote is replaced
	recording  *semaphore.Weighted // a lock, held while this cluster's list of deposits (the inventory) is rewritten on the remote
	view       atomic.Pointer[remoteView]
	suspects   sync.Map                                   // digests of packs that failed a read, and are not yet marked as damaged
	readBack   sync.Map                                   // when each pack was last downloaded and verified for Upload.Deposit, by digest
	committed  atomic.Pointer[map[scopedRoot]packsOfTree] // the packs that each tree of the last backup uses
}

// Open opens a repository without writing to it; the remote may be empty. It returns ErrForeign if the remote belongs to another key ring.
func Open(ctx context.Context, rem remote.Store, ring KeyRing, opts Options) (*Repository, error) {
	keys, err := ring.keySet()
	if err != nil {
		return nil, err
	}
	opts.Grace = cmp.Or(opts.Grace, defaultGracePeriod)
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.Forget == nil {
		opts.Forget = func() {}
	}
	r := &Repository{remote: rem, ring: ring, keys: keys, opts: opts, refreshing: semaphore.NewWeighted(1), recording: semaphore.NewWeighted(1)}
	r.committed.Store(&map[scopedRoot]packsOfTree{})
	if _, err := r.isInitialized(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *Repository) isInitialized(ctx context.Context) (bool, error) {
	l, err := listRemote(ctx, r.remote, versionDir)
	if err != nil {
		return false, err
	}
	return l.belongsToRepository(r.ring.Repository, r.opts.ReadOnly)
}

// refreshViewForWriting lists the remote again, and fails if the version object is missing. Its name sorts last, so this detects a truncated listing.
func (r *Repository) refreshViewForWriting(ctx context.Context, written ...*pack) (*remoteView, error) {
	if r.opts.ReadOnly {
		return nil, ErrReadOnly
	}
	v, err := r.refreshRemoteView(ctx, written...)
	if err != nil {
		return nil, err
	}
	claimed, err := v.listed.belongsToRepository(r.ring.Repository, false)
	if err == nil && !claimed {
		err = fmt.Errorf("%w, or the remote was emptied: the listing lacks the file %s, which marks the remote as this cluster's", ErrListing, formatVersionObjectName(r.ring.Repository))
	}
	return v, err
}

// downloadAndVerifyHash downloads a whole object, and verifies it against the hash at the end of its name.
func downloadAndVerifyHash(ctx context.Context, rem remote.Store, name string) ([]byte, error) {
	for range readTries {
		data, err := rem.Get(ctx, name, 0, maxObject)
		if err != nil {
			return nil, withObjectName(name, err)
		}
		if Matches(name, data) {
			return data, nil
		}
	}
	return nil, fmt.Errorf("%s: %w: its content does not match its name", name, ErrDamaged)
}

// Matches reports whether data has the hash with which the object's name ends.
func Matches(name string, data []byte) bool {
	return strings.HasPrefix(digestOf(data).String(), name[strings.LastIndexAny(name, "/-")+1:])
}

// uploadAndReadBack stores an object and reads it back.
func (r *Repository) uploadAndReadBack(ctx context.Context, name string, data []byte) error {
	if err := r.remote.Put(ctx, name, data); err != nil {
		return err
	}
	_, err := downloadAndVerifyHash(ctx, r.remote, name)
	return err
}

func (r *Repository) downloadAndDecodeDocument(ctx context.Context, name string, kind encryptedObjectKind, into any) error {
	data, err := downloadAndVerifyHash(ctx, r.remote, name)
	if err == nil {
		data, err = r.keys.decryptObject(kind, data)
	}
	if err == nil {
		err = decodeTrailingCBOR(data, into)
	}
	return withObjectName(name, err)
}

func withObjectName(name string, err error) error {
	if err == nil || strings.Contains(err.Error(), name) {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

func isPermanentObjectError(err error) bool {
	return isDamagedOrMissing(err) || errors.Is(err, ErrUnknownKey) || errors.Is(err, ErrFormat)
}

func isDamagedOrMissing(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, remote.ErrNotFound)
}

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

func (s set[T]) add(v T) bool {
	was := s[v]
	s[v] = true
	return !was
}
