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
	maxListedObjects     = 5_000_000 // stops a listing from a server that never ends it
)

var errEndlessListing = fmt.Errorf("the remote's listing has more than %d entries", maxListedObjects)

// backend is implemented by each kind of remote. Its methods get valid names, make one attempt, and wrap errors in a cause such as ErrFull.
type backend interface {
	create(t *attempt) error
	put(t *attempt, name string, data *putBody) error
	get(t *attempt, name string, offset, length int64) ([]byte, error)
	// list may return objects outside the prefix, in any order.
	list(t *attempt, prefix string) ([]Object, error)
	delete(t *attempt, name string) error
	close() error
}

type objectLocker interface {
	extendLock(t *attempt, name string, until time.Time) error
}

// store implements Store by adding argument checks, retries, timeouts and rate limits to a backend.
type store struct {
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

func open(ctx context.Context, u URL, login Login, options Options) (*store, error) {
	b, err := newBackend(u, login, options)
	if err != nil {
		return nil, err
	}
	if _, ok := b.(objectLocker); !ok && options.Lock > 0 {
		return nil, fmt.Errorf("object lock is %w: it needs an S3 bucket", ErrUnsupported)
	}
	if options.Meter != nil && u.Scheme != S3 {
		b = meteredFiles{b, options.Meter}
	}
	s := &store{backend: b, options: options, up: newRateLimit(options.UploadRate, options.Throttle), down: newRateLimit(options.DownloadRate, nil)}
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
		return newBucket(u, login, options)
	case SFTP:
		return newSFTP(u, login)
	case Directory:
		return &fileTree{root: u.Path, fileSystemProvider: localFiles{}}, nil
	}
	return nil, fmt.Errorf("unknown kind of remote %q", u.Scheme)
}

func (s *store) Put(ctx context.Context, name string, data []byte) error {
	return runOnValidName("write", name, func() error {
		content := &putBody{data: data, size: int64(len(data))}
		defer content.release()
		return s.retryWrite(ctx, func(t *attempt) error { return s.backend.put(t, name, content) })
	})
}

func (s *store) Get(ctx context.Context, name string, offset, length int64) (data []byte, err error) {
	err = runOnValidName("read", name, func() error {
		if offset < 0 || length <= 0 {
			return fmt.Errorf("internal error: Isonomia requested an invalid range of the file (%d bytes at offset %d)", length, offset)
		}
		data, err = retry(ctx, s, func(t *attempt) ([]byte, error) {
			return s.backend.get(t, name, offset, min(length, math.MaxInt64-offset))
		})
		return err
	})
	return data, err
}

func (s *store) List(ctx context.Context, prefix string) ([]Object, error) {
	if !validName(prefix + "x") {
		return nil, fmt.Errorf("list %q: invalid prefix", prefix)
	}
	objects, err := retry(ctx, s, func(t *attempt) ([]Object, error) { return s.backend.list(t, prefix) })
	if err != nil {
		return nil, fmt.Errorf("list %s*: %w", prefix, err)
	}
	objects = slices.DeleteFunc(objects, func(o Object) bool { return !validName(o.Name) || !strings.HasPrefix(o.Name, prefix) })
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Name, b.Name) })
	return objects, nil
}

func (s *store) Delete(ctx context.Context, name string) error {
	return runOnValidName("delete", name, func() error {
		return s.retryWrite(ctx, func(t *attempt) error { return s.backend.delete(t, name) })
	})
}

func (s *store) ExtendLock(ctx context.Context, name string, until time.Time) error {
	if s.options.Lock <= 0 {
		return nil
	}
	return runOnValidName("lock", name, func() error {
		return s.retryWrite(ctx, func(t *attempt) error { return s.backend.(objectLocker).extendLock(t, name, until) })
	})
}

func (s *store) Close() error { return s.backend.close() }

func runOnValidName(verb, name string, do func() error) error {
	if !validName(name) {
		return fmt.Errorf("%s %q: invalid name", verb, name)
	}
	if err := do(); err != nil {
		return fmt.Errorf("%s %s: %w", verb, name, err)
	}
	return nil
}

func validName(name string) bool {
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
func (s *store) retryWrite(ctx context.Context, op func(*attempt) error) error {
	if s.options.ReadOnly {
		return ErrReadOnly
	}
	_, err := retry(ctx, s, func(t *attempt) (struct{}, error) { return struct{}{}, op(t) })
	return err
}

func retry[T any](ctx context.Context, s *store, op func(*attempt) (T, error)) (T, error) {
	timeout := cmp.Or(s.options.Timeout, defaultTimeout)
	pauses := wait.Backoff{First: initialRetryDelay, Most: maxRetryDelay}
	result, err := runAttempt(ctx, s, timeout, op)
	giveUp := time.Now().Add(cmp.Or(s.options.RetryFor, defaultRetryDuration))
	for errors.Is(err, ErrUnavailable) && time.Now().Before(giveUp) {
		if errors.Is(err, errStalled) {
			timeout *= 2 // the remote may just be slow
		}
		wait.For(ctx, min(pauses.Next(), time.Until(giveUp)))
		previous := err
		if result, err = runAttempt(ctx, s, timeout, op); err != nil && ctx.Err() != nil {
			return result, fmt.Errorf("%w (%w)", previous, ctx.Err())
		}
	}
	return result, err
}
