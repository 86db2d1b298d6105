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

// bucket is the S3 backend.
type bucket struct {
	url       URL
	prefix    string // "" or with a final slash
	lock      time.Duration
	client    *minio.Client
	transport *http.Transport

	hasVersions atomic.Pointer[bool] // nil until the server was asked
	oldest      sync.Map             // oldestVersion by name
}

func newBucket(u URL, login Login, options Options) (*bucket, error) {
	if login.AccessKey == "" || login.SecretKey == "" {
		return nil, fmt.Errorf("%w: S3 needs an access key and its secret", ErrLogin)
	}
	roots, err := trustedRoots(login.CA)
	if err != nil {
		return nil, err
	}
	b := &bucket{url: u, prefix: strings.TrimPrefix(u.Path+"/", "/"), lock: options.Lock}
	// HTTP/1 only: parallel transfers get a TCP window each, and a stalled one takes its connection with it.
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
		transport = repeater{transport}
	}
	protocol, host, _ := strings.Cut(cmp.Or(u.Endpoint, awsEndpoint), "://")
	b.client, err = minio.New(host, &minio.Options{
		Creds:        credentials.NewStaticV4(login.AccessKey, login.SecretKey, login.SessionToken),
		Secure:       protocol == "https",
		Transport:    lifecycleCopier{transport},
		Region:       u.Region,
		BucketLookup: map[Addressing]minio.BucketLookupType{PathStyle: minio.BucketLookupPath, HostStyle: minio.BucketLookupDNS}[u.Addressing],
		MaxRetries:   1, // counts tries; store retries
	})
	return b, err
}

// trustedRoots returns nil for the system's alone.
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

func (b *bucket) close() error {
	b.transport.CloseIdleConnections()
	return nil
}

func (b *bucket) create(t *try) error {
	// A listing, because the answer to a HEAD request has no body that could name a cause.
	if _, err := b.entries(t, ProbePrefix, false); !errors.Is(err, ErrMissing) {
		return err
	}
	if s3utils.CheckValidBucketNameStrict(b.url.Bucket) != nil {
		return fmt.Errorf("%w: the bucket does not exist, and cannot be created because the name of a new bucket may have only lower-case letters, digits, dots and hyphens", ErrMissing)
	}
	err := b.client.MakeBucket(t.ctx, b.url.Bucket, minio.MakeBucketOptions{Region: b.url.Region, ObjectLocking: b.lock > 0})
	if err != nil && minio.ToErrorResponse(err).Code != minio.BucketAlreadyOwnedByYou {
		return fmt.Errorf("%w, and bucket %s cannot be created: %w", ErrMissing, b.url.Bucket, b.explain(err))
	}
	return nil
}

func (b *bucket) put(t *try, name string, data *upload) error {
	// Content-MD5 is the one checksum that all providers take. Chunked signatures and trailers are not.
	sum := md5.New()
	if _, err := io.Copy(sum, data.reader()); err != nil {
		return err
	}
	options := minio.PutObjectOptions{DisableContentSha256: true}
	if b.lock > 0 {
		if err := b.checkLockable(t); err != nil {
			return err
		}
		options.Mode, options.RetainUntilDate = minio.Compliance, lockTime(time.Now().Add(b.lock))
	}
	b.oldest.Delete(name) // it may get a second version
	_, err := minio.Core{Client: b.client}.PutObject(t.ctx, b.url.Bucket, b.prefix+name, t.sending(data), data.size,
		base64.StdEncoding.EncodeToString(sum.Sum(nil)), "", options)
	return b.explain(err)
}

func (b *bucket) get(t *try, name string, offset, length int64) (data []byte, err error) {
	err = b.withOldest(t, name, func(version string) error {
		data, err = b.getVersion(t, name, version, offset, min(length, maxRead+1))
		return err
	})
	return data, err
}

func (b *bucket) getVersion(t *try, name, version string, offset, length int64) ([]byte, error) {
	options := minio.GetObjectOptions{VersionID: version}
	if err := options.SetRange(offset, offset+length-1); err != nil {
		return nil, err
	}
	body, info, header, err := minio.Core{Client: b.client}.GetObject(t.ctx, b.url.Bucket, b.prefix+name, options)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return nil, nil
	} else if err != nil {
		return nil, b.explain(err)
	}
	defer body.Close()
	if offset > 0 && info.Size != 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
		return nil, fmt.Errorf("reading a range is %w", ErrUnsupported)
	}
	content := meteredReader{io.LimitReader(body, length), t, t.down}
	if info.Size < 0 { // a proxy has dropped the length
		data, err := io.ReadAll(content)
		return data, b.explain(err)
	}
	data, err := newBuffer(min(info.Size, length))
	if err != nil {
		return nil, err
	}
	_, err = io.ReadFull(content, data)
	return data, b.explain(err)
}

func (b *bucket) list(t *try, prefix string) (objects []Object, _ error) {
	versioned, err := b.versioned(t)
	if err != nil {
		return nil, err
	}
	// SeaweedFS loses entries between pages if the prefix ends within a name.
	entries, err := b.entries(t, prefix[:strings.LastIndex(prefix, "/")+1], versioned)
	for name, all := range entries {
		if oldest, ok := all.oldest(); ok {
			objects = append(objects, Object{Name: name, Size: oldest.size, Modified: oldest.modified, Hidden: all.hides(oldest)})
			if versioned {
				b.oldest.Store(name, oldestVersion{oldest.id, len(all) == 1})
			}
		}
	}
	return objects, err
}

// entries returns all pages of a listing, by name.
func (b *bucket) entries(t *try, prefix string, withVersions bool) (map[string]history, error) {
	found, count := map[string]history{}, 0
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, WithVersions: withVersions}
	for o := range b.client.ListObjectsIter(t.ctx, b.url.Bucket, options) {
		if o.Err != nil {
			return nil, b.explain(o.Err)
		}
		if count++; count > maxListed {
			return nil, errEndlessListing
		}
		if name, ok := strings.CutPrefix(o.Key, b.prefix); ok {
			found[name] = append(found[name], version{o.VersionID, o.ETag, o.Size, o.LastModified, o.IsLatest, o.IsDeleteMarker})
		}
		t.progress()
	}
	if err := t.ctx.Err(); err != nil { // the library then just stops
		return nil, err
	}
	return found, nil
}

func (b *bucket) delete(t *try, name string) error {
	versioned, err := b.versioned(t)
	if err != nil {
		return err
	}
	if versioned {
		return b.deleteVersions(t, name)
	}
	return b.remove(t, name, minio.RemoveObjectOptions{})
}

func (b *bucket) remove(t *try, name string, options minio.RemoveObjectOptions) error {
	defer t.progress()
	if err := b.explain(b.client.RemoveObject(t.ctx, b.url.Bucket, b.prefix+name, options)); !errors.Is(err, ErrNotFound) {
		return err
	}
	return nil
}
