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
	defaultTimeout  = 30 * time.Second
	defaultRetryFor = time.Minute
	firstPause      = 50 * time.Millisecond
	longestPause    = 8 * time.Second
	maxName         = 512
	maxRead         = 1 << 30
	maxListed       = 5_000_000 // ends the listing of a server that never does
)

var errEndlessListing = fmt.Errorf("the remote's listing has more than %d entries", maxListed)

// backend makes one try of each operation, with valid names, and wraps its errors in their causes.
type backend interface {
	create(t *try) error
	put(t *try, name string, data *upload) error
	get(t *try, name string, offset, length int64) ([]byte, error)
	// list may return more than was asked for, in any order.
	list(t *try, prefix string) ([]Object, error)
	delete(t *try, name string) error
	close() error
}

// locker is a backend with object lock.
type locker interface {
	extendLock(t *try, name string, until time.Time) error
}

// store adds to a backend what all need: checks of arguments, retries, timeouts and rate limits.
type store struct {
	backend  backend
	options  Options
	up, down limit
}

// Open returns the remote at u. It contacts the remote only for Options.Create; ctx is not kept.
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
	if _, ok := b.(locker); !ok && options.Lock > 0 {
		return nil, fmt.Errorf("object lock is %w: it needs an S3 bucket", ErrUnsupported)
	}
	if options.Meter != nil && u.Scheme != S3 {
		b = meteredFiles{b, options.Meter}
	}
	s := &store{backend: b, options: options, up: newLimit(options.UploadRate, options.Throttle), down: newLimit(options.DownloadRate, nil)}
	if options.Create {
		if err := s.change(ctx, b.create); err != nil {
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
		return &fileTree{root: u.Path, volume: localFiles{}}, nil
	}
	return nil, fmt.Errorf("unknown kind of remote %q", u.Scheme)
}

func (s *store) Put(ctx context.Context, name string, data []byte) error {
	return onObject("write", name, func() error {
		content := &upload{data: data, size: int64(len(data))}
		defer content.release()
		return s.change(ctx, func(t *try) error { return s.backend.put(t, name, content) })
	})
}

func (s *store) Get(ctx context.Context, name string, offset, length int64) (data []byte, err error) {
	err = onObject("read", name, func() error {
		if offset < 0 || length <= 0 {
			return fmt.Errorf("internal error: Isonomia requested an invalid range of the file (%d bytes at offset %d)", length, offset)
		}
		data, err = retry(ctx, s, func(t *try) ([]byte, error) {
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
	objects, err := retry(ctx, s, func(t *try) ([]Object, error) { return s.backend.list(t, prefix) })
	if err != nil {
		return nil, fmt.Errorf("list %s*: %w", prefix, err)
	}
	objects = slices.DeleteFunc(objects, func(o Object) bool { return !validName(o.Name) || !strings.HasPrefix(o.Name, prefix) })
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Name, b.Name) })
	return objects, nil
}

func (s *store) Delete(ctx context.Context, name string) error {
	return onObject("delete", name, func() error {
		return s.change(ctx, func(t *try) error { return s.backend.delete(t, name) })
	})
}

func (s *store) ExtendLock(ctx context.Context, name string, until time.Time) error {
	if s.options.Lock <= 0 {
		return nil
	}
	return onObject("lock", name, func() error {
		return s.change(ctx, func(t *try) error { return s.backend.(locker).extendLock(t, name, until) })
	})
}

func (s *store) Close() error { return s.backend.close() }

func onObject(verb, name string, do func() error) error {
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
		if element == "" || element[0] == '.' || strings.ContainsFunc(element, func(r rune) bool { return !nameRune(r) }) {
			return false
		}
	}
	return len(name) <= maxName
}

func nameRune(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '.' || r == '_' || r == '-'
}

// change is retry for an operation that writes.
func (s *store) change(ctx context.Context, op func(*try) error) error {
	if s.options.ReadOnly {
		return ErrReadOnly
	}
	_, err := retry(ctx, s, func(t *try) (struct{}, error) { return struct{}{}, op(t) })
	return err
}

// retry repeats op while the remote is unavailable.
func retry[T any](ctx context.Context, s *store, op func(*try) (T, error)) (T, error) {
	timeout := cmp.Or(s.options.Timeout, defaultTimeout)
	pauses := wait.Backoff{First: firstPause, Most: longestPause}
	result, err := runTry(ctx, s, timeout, op)
	giveUp := time.Now().Add(cmp.Or(s.options.RetryFor, defaultRetryFor))
	for errors.Is(err, ErrUnavailable) && time.Now().Before(giveUp) {
		if errors.Is(err, errStalled) {
			timeout *= 2 // it may only be slow
		}
		wait.For(ctx, min(pauses.Next(), time.Until(giveUp)))
		previous := err
		if result, err = runTry(ctx, s, timeout, op); err != nil && ctx.Err() != nil {
			return result, fmt.Errorf("%w (%w)", previous, ctx.Err())
		}
	}
	return result, err
}
