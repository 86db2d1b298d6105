package remote

import (
	"cmp"
	"crypto/md5"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const awsEndpoint = "https://s3.amazonaws.com"

type s3Backend struct {
	url       URL
	prefix    string // the prefix of all keys in the bucket: empty, or ending in a slash
	lock      time.Duration
	client    *minio.Client
	transport *http.Transport

	hasVersions atomic.Pointer[bool] // nil until the server has been asked whether the bucket is versioned
	oldest      sync.Map             // cache of oldestVersion, by object name
}

func newS3Backend(u URL, login Login, options Options) (*s3Backend, error) {
	if login.AccessKey == "" || login.SecretKey == "" {
		return nil, fmt.Errorf("%w: S3 needs an access key and its secret", ErrLogin)
	}
	roots, err := trustedRoots(login.CA)
	if err != nil {
		return nil, err
	}
	b := &s3Backend{url: u, prefix: strings.TrimPrefix(u.Path+"/", "/"), lock: options.Lock}
	// Use HTTP/1 only: each parallel transfer gets its own TCP window, and aborting a stalled transfer closes its connection.
	b.transport = &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		TLSClientConfig:     &tls.Config{RootCAs: roots},
		TLSHandshakeTimeout: defaultTimeout,
		MaxIdleConnsPerHost: 32,
		IdleConnTimeout:     15 * time.Second,
		DisableCompression:  true,
	}
	var transport http.RoundTripper = b.transport
	if options.Meter != nil {
		transport = meteredTransport{transport, options.Meter}
	}
	if options.RetryFor >= 0 {
		transport = busyRetryTransport{transport}
	}
	protocol, host, _ := strings.Cut(cmp.Or(u.Endpoint, awsEndpoint), "://")
	b.client, err = minio.New(host, &minio.Options{
		Creds:        credentials.NewStaticV4(login.AccessKey, login.SecretKey, login.SessionToken),
		Secure:       protocol == "https",
		Transport:    lifecycleBodyCapturer{transport},
		Region:       u.Region,
		BucketLookup: map[Addressing]minio.BucketLookupType{PathStyle: minio.BucketLookupPath, HostStyle: minio.BucketLookupDNS}[u.Addressing],
		MaxRetries:   1, // the S3 library makes a single attempt, because retryingStore does the retries
	})
	return b, err
}

// bucketOf returns the parts of a Store, if it is a bucket.
func bucketOf(opened Store) (s *retryingStore, b *s3Backend, ok bool) {
	if s, ok = opened.(*retryingStore); ok {
		b, ok = s.backend.(*s3Backend)
	}
	return s, b, ok
}

// trustedRoots returns the system's root certificates plus those in ca. If ca is empty, it returns nil, which selects the system's.
func trustedRoots(ca string) (*x509.CertPool, error) {
	if ca == "" {
		return nil, nil
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM([]byte(ca)) {
		return nil, errors.New("the CA file has no certificate in PEM form")
	}
	return roots, nil
}

func (b *s3Backend) close() error {
	b.transport.CloseIdleConnections()
	return nil
}

func (b *s3Backend) create(t *operationAttempt) error {
	// Test with a listing, because the response to a HEAD request has no body that could explain an error.
	if _, err := b.listVersions(t, ProbePrefix, false); !errors.Is(err, ErrMissing) {
		return err
	}
	if s3utils.CheckValidBucketNameStrict(b.url.Bucket) != nil {
		return fmt.Errorf("%w: the bucket does not exist, and cannot be created because the name of a new bucket may have only lower-case letters, digits, dots and hyphens", ErrMissing)
	}
	err := b.client.MakeBucket(t.ctx, b.url.Bucket, minio.MakeBucketOptions{Region: b.url.Region, ObjectLocking: b.lock > 0})
	if err != nil && minio.ToErrorResponse(err).Code != minio.BucketAlreadyOwnedByYou {
		return fmt.Errorf("%w, and bucket %s cannot be created: %w", ErrMissing, b.url.Bucket, b.classifyError(err))
	}
	return nil
}

func (b *s3Backend) put(t *operationAttempt, name string, data *sharedUploadBuffer) error {
	// Content-MD5 is the only checksum that all providers accept; some mishandle chunked signatures and trailers.
	sum := md5.New()
	if _, err := io.Copy(sum, data.reader()); err != nil {
		return err
	}
	options := minio.PutObjectOptions{DisableContentSha256: true}
	if b.lock > 0 {
		if err := b.checkSupportsObjectLock(t); err != nil {
			return err
		}
		options.Mode, options.RetainUntilDate = minio.Compliance, roundUpToSecond(time.Now().Add(b.lock))
	}
	b.oldest.Delete(name) // forget the object's cached oldest version, because the upload may add a second version
	_, err := minio.Core{Client: b.client}.PutObject(t.ctx, b.url.Bucket, b.prefix+name, t.uploadReader(data), data.size,
		base64.StdEncoding.EncodeToString(sum.Sum(nil)), "", options)
	return b.classifyError(err)
}

func (b *s3Backend) get(t *operationAttempt, name string, offset, length int64) (data []byte, err error) {
	err = b.withOldestVersion(t, name, func(version string) error {
		data, err = b.getVersion(t, name, version, offset, min(length, maxReadBytes+1))
		return err
	})
	return data, err
}

func (b *s3Backend) getVersion(t *operationAttempt, name, version string, offset, length int64) ([]byte, error) {
	options := minio.GetObjectOptions{VersionID: version}
	if err := options.SetRange(offset, offset+length-1); err != nil {
		return nil, err
	}
	body, info, header, err := minio.Core{Client: b.client}.GetObject(t.ctx, b.url.Bucket, b.prefix+name, options)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return nil, nil
	} else if err != nil {
		return nil, b.classifyError(err)
	}
	defer body.Close()
	if offset > 0 && info.Size != 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
		return nil, fmt.Errorf("reading a range is %w", ErrUnsupported)
	}
	content := meteredReader{io.LimitReader(body, length), t, t.down}
	if info.Size < 0 { // a proxy has dropped the Content-Length header
		data, err := io.ReadAll(content)
		return data, b.classifyError(err)
	}
	data, err := newSizeLimitedBuffer(min(info.Size, length))
	if err != nil {
		return nil, err
	}
	_, err = io.ReadFull(content, data)
	return data, b.classifyError(err)
}

func (b *s3Backend) list(t *operationAttempt, prefix string) (objects []Object, _ error) {
	versioned, err := b.isVersioned(t)
	if err != nil {
		return nil, err
	}
	// List a whole directory, because SeaweedFS loses entries between pages if the prefix ends inside a name.
	entries, err := b.listVersions(t, prefix[:strings.LastIndex(prefix, "/")+1], versioned)
	for name, all := range entries {
		if oldest, ok := all.oldestDataVersion(); ok {
			objects = append(objects, Object{Name: name, Size: oldest.size, Modified: oldest.modified, MayBeHidden: all.mayHide(oldest)})
			if versioned {
				b.oldest.Store(name, oldestVersion{oldest.id, len(all) == 1})
			}
		}
	}
	return objects, err
}

// listVersions fetches all pages of a listing, and groups the object versions by name.
func (b *s3Backend) listVersions(t *operationAttempt, prefix string, withVersions bool) (map[string]versionHistory, error) {
	found, count := map[string]versionHistory{}, 0
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, WithVersions: withVersions}
	for o := range b.client.ListObjectsIter(t.ctx, b.url.Bucket, options) {
		if o.Err != nil {
			return nil, b.classifyError(o.Err)
		}
		if count++; count > maxListedObjects {
			return nil, errEndlessListing
		}
		if name, ok := strings.CutPrefix(o.Key, b.prefix); ok {
			found[name] = append(found[name], objectVersion{o.VersionID, o.ETag, o.Size, o.LastModified, o.IsLatest, o.IsDeleteMarker})
		}
		t.reportProgress()
	}
	if err := t.ctx.Err(); err != nil { // after a cancellation, the library ends the listing without an error
		return nil, err
	}
	return found, nil
}

func (b *s3Backend) delete(t *operationAttempt, name string) error {
	versioned, err := b.isVersioned(t)
	if err != nil {
		return err
	}
	if versioned {
		return b.deleteVersions(t, name)
	}
	return b.remove(t, name, minio.RemoveObjectOptions{})
}

func (b *s3Backend) remove(t *operationAttempt, name string, options minio.RemoveObjectOptions) error {
	defer t.reportProgress()
	if err := b.classifyError(b.client.RemoveObject(t.ctx, b.url.Bucket, b.prefix+name, options)); !errors.Is(err, ErrNotFound) {
		return err
	}
	return nil
}
