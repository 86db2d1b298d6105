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

const maxDownloadAttempts = 5 // consecutive attempts without progress before a download fails

var errDigestMismatch = errors.New("the content is damaged: it has another digest than expected")

// layerDownloader downloads one image's layers into cache files, from which a retry or a later deployment can resume.
type layerDownloader struct {
	repo   name.Repository
	image  v1.Image
	layers []v1.Descriptor
	client *http.Client // an HTTP client that is authenticated with the registry
	cache  string
	pause  time.Duration // the delay after the first attempt without progress; it doubles each time

	mu           sync.Mutex // guards the fields below, and serializes calls to progress
	bytesByLayer map[v1.Hash]int64
	received     int64
	total        int64
	progress     func(came, total int64)
}

// resetProgress sets which layers count towards the progress from now on. It does nothing if b is nil.
func (b *layerDownloader) resetProgress(digests []string, progress func(came, total int64)) {
	if b == nil {
		return
	}
	b.bytesByLayer, b.received, b.total, b.progress = map[v1.Hash]int64{}, 0, 0, progress
	for _, d := range b.layers {
		if _, counted := b.bytesByLayer[d.Digest]; !counted && slices.Contains(digests, d.Digest.String()) {
			b.bytesByLayer[d.Digest] = 0
			b.total += d.Size
		}
	}
}

func (b *layerDownloader) reportProgress(d v1.Descriptor, has int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.received += has - b.bytesByLayer[d.Digest]
	b.bytesByLayer[d.Digest] = has
	b.progress(b.received, b.total)
}

func (b *layerDownloader) layerCachePath(d v1.Descriptor) string {
	return filepath.Join(b.cache, "blob-"+d.Digest.Hex)
}

func (b *layerDownloader) deleteCachedLayers() {
	for _, d := range b.layers {
		if b.cache != "" {
			_ = os.Remove(b.layerCachePath(d)) // if this fails, forgetUnused removes the file later
		}
	}
}

// blobFile is the file of one layer's download. Concurrent deployments can share it, because they write the same bytes at the same offsets.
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

func (b *layerDownloader) openLayerCacheFile(d v1.Descriptor) (blobFile, error) {
	if os.MkdirAll(b.cache, 0o700) == nil {
		if f, err := os.OpenFile(b.layerCachePath(d), os.O_CREATE|os.O_RDWR, 0o600); err == nil {
			return blobFile{File: f}, nil
		}
	}
	f, err := os.CreateTemp(bigtemp.Dir(), "isonomia-layer-")
	return blobFile{f, true}, err
}

func (b *layerDownloader) openVerifiedLayer(ctx context.Context, d v1.Descriptor) (io.ReadCloser, error) {
	if d.Size < 0 || d.Size > maxBytes {
		return nil, fmt.Errorf("the declared size is not between 0 and %d GiB", maxBytes>>30)
	}
	f, err := b.openLayerCacheFile(d)
	if err != nil {
		return nil, err
	}
	if err = b.completeDownload(ctx, f.File, d); errors.Is(err, errDigestMismatch) { // retry once: the damage may be in the cache, or have happened in transit
		err = b.completeDownload(ctx, f.File, d)
	}
	sum, unknown := v1.Hasher(d.Digest.Algorithm)
	if err = cmp.Or(err, unknown); err != nil {
		_ = f.Close()
		return nil, refusal(err)
	}
	return checked{f, io.NewSectionReader(f, 0, d.Size), sum, d.Digest.Hex}, nil // verify the digest again while reading, since another deployment may still write to the file
}

// completeDownload downloads the part of a layer that f lacks. If the result has the wrong digest, it empties f.
func (b *layerDownloader) completeDownload(ctx context.Context, f *os.File, d v1.Descriptor) error {
	has, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	for furthest, failures := has, 0; has < d.Size; {
		has, err = b.downloadFromOffset(ctx, f, d, has)
		if has > furthest {
			furthest, failures = has, 0
			continue
		}
		if failures++; failures == maxDownloadAttempts || !isRetryableDownloadError(err) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		wait.For(ctx, b.pause<<(failures-1))
	}
	b.reportProgress(d, d.Size)
	sum, err := v1.Hasher(d.Digest.Algorithm)
	if err == nil {
		_, err = io.Copy(sum, io.NewSectionReader(f, 0, d.Size))
	}
	if err == nil && hex.EncodeToString(sum.Sum(nil)) != d.Digest.Hex {
		return errors.Join(errDigestMismatch, f.Truncate(0))
	}
	return err
}

// downloadFromOffset makes one HTTP request for the rest of a layer, from the byte offset has on, and returns the offset that it reached.
func (b *layerDownloader) downloadFromOffset(ctx context.Context, f *os.File, d v1.Descriptor, has int64) (int64, error) {
	body, from, err := b.requestLayerRange(ctx, d, has)
	if err != nil {
		return has, err
	}
	came := from
	body = stallable(body, func(n int) {
		came += int64(n)
		b.reportProgress(d, came)
	})
	defer body.Close()
	n, err := io.CopyN(io.NewOffsetWriter(f, from), body, d.Size-from)
	if err != nil {
		err = fmt.Errorf("the download was interrupted after %d of %d bytes: %w", from+n, d.Size, err)
	}
	return from + n, err
}

// requestLayerRange returns a layer's content from offset, or from 0 if the registry does not support range requests.
func (b *layerDownloader) requestLayerRange(ctx context.Context, d v1.Descriptor, offset int64) (body io.ReadCloser, from int64, err error) {
	if offset == 0 { // for a whole layer, use the registry library, which also handles layers stored outside the registry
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
	if err := transport.CheckError(resp); isRetryableDownloadError(err) && resp.StatusCode != http.StatusNotImplemented {
		return nil, 0, err
	}
	return b.requestLayerRange(ctx, d, 0)
}

func isRetryableDownloadError(err error) bool {
	if said, ok := errors.AsType[*transport.Error](err); ok {
		return said.StatusCode >= http.StatusInternalServerError || said.StatusCode == http.StatusTooManyRequests || said.StatusCode == http.StatusRequestTimeout
	}
	return err != nil && !errors.Is(err, errPlainHTTP) && !errors.Is(err, errRetryLater) && !errors.As(err, new(*fs.PathError))
}
