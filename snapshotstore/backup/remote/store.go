package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	defaultTimeout       = 30 * time.Second
	defaultRetryDuration = time.Minute
	initialRetryDelay    = 50 * time.Millisecond
	maxRetryDelay        = 8 * time.Second
	maxNameLength        = 512
	maxReadBytes         = 1 << 30
	maxListedObjects     = 5_000_000 // the most entries in a listing, in case a server never ends it
)

var errEndlessListing = fmt.Errorf("the remote's listing has more than %d entries", maxListedObjects)

// backend is implemented by each kind of remote. Its methods get valid names, make one attempt, and wrap errors in a cause such as ErrFull.
type backend interface {
	create(t *operationAttempt) error
	put(t *operationAttempt, name string, data *sharedUploadBuffer) error
	get(t *operationAttempt, name string, offset, length int64) ([]byte, error)
	// list may return objects outside the prefix, in any order.
	list(t *operationAttempt, prefix string) ([]Object, error)
	delete(t *operationAttempt, name string) error
	close() error
}

type objectLocker interface {
	extendLock(t *operationAttempt, name string, until time.Time) error
}

// retryingStore implements Store by adding argument checks, retries, timeouts and rate limits to a backend.
type retryingStore struct {
	backend  backend
	options  Options
	up, down rateLimit
}

// Open returns a Store for the remote at u. It contacts the remote only if Options.Create is set, and does not retain ctx.
func Open(ctx context.Context, u URL, login Login, options Options) (Store, error) {
	s, err := open(ctx, u, login, options)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func open(ctx context.Context, u URL, login Login, options Options) (*retryingStore, error) {
	b, err := newBackend(u, login, options)
	if err != nil {
		return nil, err
	}
	if _, ok := b.(objectLocker); !ok && options.Lock > 0 {
		return nil, fmt.Errorf("object lock is %w: it needs an S3 bucket", ErrUnsupported)
	}
	if options.Meter != nil && u.Scheme != S3 {
		b = meteredFileBackend{b, options.Meter}
	}
	s := &retryingStore{backend: b, options: options, up: newRateLimit(options.UploadRate, options.Throttle), down: newRateLimit(options.DownloadRate, nil)}
	if options.Create {
		if err := s.retryWrite(ctx, b.create); err != nil {
			s.Close()
			return nil, fmt.Errorf("open %s: %w", u, err)
		}
	}
	return s, nil
}

func newBackend(u URL, login Login, options Options) (backend, error) {
	switch u.Scheme {
	case S3:
		return newS3Backend(u, login, options)
	case SFTP:
		return newSFTPBackend(u, login)
	case Directory:
		return &fileBackend{root: u.Path, fileSystemProvider: localFiles{}}, nil
	}
	return nil, fmt.Errorf("unknown kind of remote %q", u.Scheme)
}

func (s *retryingStore) Put(ctx context.Context, name string, data []byte) error {
	return validateNameAndRun("write", name, func() error {
		content := &sharedUploadBuffer{data: data, size: int64(len(data))}
		defer content.release()
		return s.retryWrite(ctx, func(t *operationAttempt) error { return s.backend.put(t, name, content) })
	})
}

func (s *retryingStore) Get(ctx context.Context, name string, offset, length int64) (data []byte, err error) {
	err = validateNameAndRun("read", name, func() error {
		if offset < 0 || length <= 0 {
			return fmt.Errorf("internal error: Isonomia requested an invalid range of the file (%d bytes at offset %d)", length, offset)
		}
		data, err = retryWhileUnavailable(ctx, s, func(t *operationAttempt) ([]byte, error) {
			return s.backend.get(t, name, offset, min(length, math.MaxInt64-offset))
		})
		return err
	})
	return data, err
}

func (s *retryingStore) List(ctx context.Context, prefix string) ([]Object, error) {
	if !isValidObjectName(prefix + "x") {
		return nil, fmt.Errorf("list %q: invalid prefix", prefix)
	}
	objects, err := retryWhileUnavailable(ctx, s, func(t *operationAttempt) ([]Object, error) { return s.backend.list(t, prefix) })
	if err != nil {
		return nil, fmt.Errorf("list %s*: %w", prefix, err)
	}
	objects = slices.DeleteFunc(objects, func(o Object) bool { return !isValidObjectName(o.Name) || !strings.HasPrefix(o.Name, prefix) })
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Name, b.Name) })
	return objects, nil
}

func (s *retryingStore) Delete(ctx context.Context, name string) error {
	return validateNameAndRun("delete", name, func() error {
		return s.retryWrite(ctx, func(t *operationAttempt) error { return s.backend.delete(t, name) })
	})
}

func (s *retryingStore) ExtendLock(ctx context.Context, name string, until time.Time) error {
	if s.options.Lock <= 0 {
		return nil
	}
	return validateNameAndRun("lock", name, func() error {
		return s.retryWrite(ctx, func(t *operationAttempt) error { return s.backend.(objectLocker).extendLock(t, name, until) })
	})
}

func (s *retryingStore) Close() error { return s.backend.close() }

func validateNameAndRun(verb, name string, do func() error) error {
	if !isValidObjectName(name) {
		return fmt.Errorf("%s %q: invalid name", verb, name)
	}
	if err := do(); err != nil {
		return fmt.Errorf("%s %s: %w", verb, name, err)
	}
	return nil
}

func isValidObjectName(name string) bool {
	for element := range strings.SplitSeq(name, "/") {
		if element == "" || element[0] == '.' || strings.ContainsFunc(element, func(r rune) bool { return !isNameRune(r) }) {
			return false
		}
	}
	return len(name) <= maxNameLength
}

func isNameRune(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '.' || r == '_' || r == '-'
}

// retryWrite retries an operation that changes the remote. It fails at once if the store is read-only.
func (s *retryingStore) retryWrite(ctx context.Context, op func(*operationAttempt) error) error {
	if s.options.ReadOnly {
		return ErrReadOnly
	}
	_, err := retryWhileUnavailable(ctx, s, func(t *operationAttempt) (struct{}, error) { return struct{}{}, op(t) })
	return err
}

func retryWhileUnavailable[T any](ctx context.Context, s *retryingStore, op func(*operationAttempt) (T, error)) (T, error) {
	timeout := cmp.Or(s.options.Timeout, defaultTimeout)
	pauses := wait.Backoff{First: initialRetryDelay, Most: maxRetryDelay}
	result, err := runAttempt(ctx, s, timeout, op)
	giveUp := time.Now().Add(cmp.Or(s.options.RetryFor, defaultRetryDuration))
	for errors.Is(err, ErrUnavailable) && time.Now().Before(giveUp) {
		if errors.Is(err, errStalled) {
			timeout *= 2 // a stalled attempt may only mean that the remote is slow
		}
		wait.For(ctx, min(pauses.Next(), time.Until(giveUp)))
		previous := err
		if result, err = runAttempt(ctx, s, timeout, op); err != nil && ctx.Err() != nil {
			return result, fmt.Errorf("%w (%w)", previous, ctx.Err())
		}
	}
	return result, err
}
