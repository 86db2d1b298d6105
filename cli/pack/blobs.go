package pack

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/isonomia-mesh/isonomia/internal/bigtemp"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const blobTries = 5 // in a row that get no further

var errDamaged = errors.New("the content is damaged: it has another digest than expected")

// blobs downloads the layers of one image into files, from which a later try or a later deployment goes on.
type blobs struct {
	repo   name.Repository
	image  v1.Image
	all    []v1.Descriptor
	client *http.Client // logged in
	cache  string
	pause  time.Duration // after the first try that gets no further; then twice as long

	mu       sync.Mutex // guards the rest, and orders the calls of progress
	has      map[v1.Hash]int64
	came     int64
	total    int64
	progress func(came, total int64)
}

// expect says which layers make up the progress from now on. b may be nil.
func (b *blobs) expect(digests []string, progress func(came, total int64)) {
	if b == nil {
		return
	}
	b.has, b.came, b.total, b.progress = map[v1.Hash]int64{}, 0, 0, progress
	for _, d := range b.all {
		if _, counted := b.has[d.Digest]; !counted && slices.Contains(digests, d.Digest.String()) {
			b.has[d.Digest] = 0
			b.total += d.Size
		}
	}
}

func (b *blobs) report(d v1.Descriptor, has int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.came += has - b.has[d.Digest]
	b.has[d.Digest] = has
	b.progress(b.came, b.total)
}

func (b *blobs) path(d v1.Descriptor) string { return filepath.Join(b.cache, "blob-"+d.Digest.Hex) }

func (b *blobs) discard() {
	for _, d := range b.all {
		if b.cache != "" {
			_ = os.Remove(b.path(d)) // at worst forgetUnused does it
		}
	}
}

// blobFile is a download. Deployments that share one write the same bytes to the same places.
type blobFile struct {
	*os.File
	temporary bool
}

func (f blobFile) Close() error {
	if f.temporary {
		defer os.Remove(f.Name())
	}
	return f.File.Close()
}

func (b *blobs) create(d v1.Descriptor) (blobFile, error) {
	if os.MkdirAll(b.cache, 0o700) == nil {
		if f, err := os.OpenFile(b.path(d), os.O_CREATE|os.O_RDWR, 0o600); err == nil {
			return blobFile{File: f}, nil
		}
	}
	f, err := os.CreateTemp(bigtemp.Dir(), "isonomia-layer-")
	return blobFile{f, true}, err
}

// open returns a layer once it is here and has its digest.
func (b *blobs) open(ctx context.Context, d v1.Descriptor) (io.ReadCloser, error) {
	if d.Size < 0 || d.Size > maxBytes {
		return nil, fmt.Errorf("the declared size is not between 0 and %d GiB", maxBytes>>30)
	}
	f, err := b.create(d)
	if err != nil {
		return nil, err
	}
	if err = b.complete(ctx, f.File, d); errors.Is(err, errDamaged) { // perhaps in the cache, or on the way
		err = b.complete(ctx, f.File, d)
	}
	sum, unknown := v1.Hasher(d.Digest.Algorithm)
	if err = cmp.Or(err, unknown); err != nil {
		_ = f.Close()
		return nil, refusal(err)
	}
	return checked{f, io.NewSectionReader(f, 0, d.Size), sum, d.Digest.Hex}, nil // another deployment may still write to it
}

// complete downloads what a file lacks. It empties one that then has another digest.
func (b *blobs) complete(ctx context.Context, f *os.File, d v1.Descriptor) error {
	has, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	for furthest, failures := has, 0; has < d.Size; {
		has, err = b.fetch(ctx, f, d, has)
		if has > furthest {
			furthest, failures = has, 0
			continue
		}
		if failures++; failures == blobTries || !isTemporary(err) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		wait.For(ctx, b.pause<<(failures-1))
	}
	b.report(d, d.Size)
	sum, err := v1.Hasher(d.Digest.Algorithm)
	if err == nil {
		_, err = io.Copy(sum, io.NewSectionReader(f, 0, d.Size))
	}
	if err == nil && hex.EncodeToString(sum.Sum(nil)) != d.Digest.Hex {
		return errors.Join(errDamaged, f.Truncate(0))
	}
	return err
}

// fetch makes one request, and returns how far it got.
func (b *blobs) fetch(ctx context.Context, f *os.File, d v1.Descriptor, has int64) (int64, error) {
	body, from, err := b.request(ctx, d, has)
	if err != nil {
		return has, err
	}
	came := from
	body = stallable(body, func(n int) {
		came += int64(n)
		b.report(d, came)
	})
	defer body.Close()
	n, err := io.CopyN(io.NewOffsetWriter(f, from), body, d.Size-from)
	if err != nil {
		err = fmt.Errorf("the download was interrupted after %d of %d bytes: %w", from+n, d.Size, err)
	}
	return from + n, err
}

// request returns a layer from an offset on, or from 0 if the registry serves no ranges.
func (b *blobs) request(ctx context.Context, d v1.Descriptor, offset int64) (body io.ReadCloser, from int64, err error) {
	if offset == 0 { // the library also knows layers that are stored elsewhere
		l, err := b.image.LayerByDigest(d.Digest)
		if err == nil {
			body, err = l.Compressed()
		}
		return body, 0, err
	}
	url := fmt.Sprintf("%s://%s/v2/%s/blobs/%s", b.repo.Scheme(), b.repo.RegistryStr(), b.repo.RepositoryStr(), d.Digest)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, 0, err
	}
	req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, d.Size-1))
	resp, err := b.client.Do(req)
	switch {
	case err != nil:
		return nil, 0, err
	case resp.StatusCode == http.StatusOK:
		return resp.Body, 0, nil
	case resp.StatusCode == http.StatusPartialContent && strings.HasPrefix(resp.Header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)):
		return resp.Body, offset, nil
	}
	defer resp.Body.Close()
	if err := transport.CheckError(resp); isTemporary(err) && resp.StatusCode != http.StatusNotImplemented {
		return nil, 0, err
	}
	return b.request(ctx, d, 0)
}

// isTemporary reports whether a registry has failed, and neither answered no nor run into a fault of this machine.
func isTemporary(err error) bool {
	var said *transport.Error
	if errors.As(err, &said) {
		return said.StatusCode >= http.StatusInternalServerError || said.StatusCode == http.StatusTooManyRequests || said.StatusCode == http.StatusRequestTimeout
	}
	return err != nil && !errors.Is(err, errPlainHTTP) && !errors.Is(err, errComeLater) && !errors.As(err, new(*fs.PathError))
}
