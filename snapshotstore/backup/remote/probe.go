package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"
)

// ProbePrefix starts the names of Probe's test objects. Other users of a Store should ignore these objects.
const ProbePrefix = "probe/"

const (
	probeObjectBytes   = 70_000 // the test object's size: larger than one chunk of a signed S3 upload, and than one SFTP packet
	probeTimeout       = 15 * time.Second
	probeRetryDuration = 3 * time.Second // how long Probe retries an unavailable remote; short, because a user is waiting
)

// Report describes the features of a backup remote that Probe has detected.
type Report struct {
	Versioned  bool     `json:"versioned"`          // the bucket keeps old versions of overwritten and deleted objects
	ObjectLock bool     `json:"object_lock"`        // Options.Lock was set, and the bucket enforced a lock
	Warnings   []string `json:"warnings,omitempty"` // warnings for the user who adds the remote
}

func (r *Report) addWarning(text string) { r.Warnings = append(r.Warnings, text) }

// Probe creates the directory or bucket if it is missing, and tests every operation that backups need on a test object. With Options.Lock, it fails
// unless the bucket really enforces object lock.
func Probe(ctx context.Context, u URL, login Login, options Options) (Report, error) {
	options.Create, options.UploadRate, options.DownloadRate = true, 0, 0
	options.Timeout, options.RetryFor = cmp.Or(options.Timeout, probeTimeout), cmp.Or(options.RetryFor, probeRetryDuration)
	if options.Lock > 0 {
		options.Lock = probeLockDuration
	}
	s, err := open(ctx, u, login, options)
	if err != nil {
		return Report{}, err
	}
	defer s.Close()
	p := &remoteProbe{retryingStore: s, name: ProbePrefix + rand.Text(), data: make([]byte, probeObjectBytes)}
	_, _ = rand.Read(p.data) // crypto/rand.Read never returns an error
	if err := p.testAllOperations(ctx); err != nil {
		return Report{}, fmt.Errorf("probe %s: %w", u, err)
	}
	if login.SessionToken != "" {
		p.report.addWarning("the S3 login has a session token; backups will stop when the token expires")
	}
	return p.report, nil
}

type remoteProbe struct {
	*retryingStore
	name   string
	data   []byte
	report Report
}

func (p *remoteProbe) testAllOperations(ctx context.Context) (err error) {
	b, isBucket := p.backend.(*s3Backend)
	if isBucket {
		if p.report, err = retryWhileUnavailable(ctx, p.retryingStore, b.checkVersioningAndLifecycle); err != nil {
			return err
		}
	}
	p.deleteOldTestObjects(ctx)
	if err := p.Put(ctx, p.name, p.data); err != nil {
		return err
	}
	if err := p.checkTestObjectReadable(ctx); err != nil || p.options.Lock <= 0 {
		return cmp.Or(err, p.checkTestObjectDeletable(ctx))
	}
	if err := p.checkObjectLockEnforced(ctx, b); err != nil {
		return fmt.Errorf("the bucket does not enforce object lock: %w", err)
	}
	p.report.ObjectLock = true
	return nil
}

// deleteOldTestObjects deletes the test objects that earlier probes had locked. Errors are ignored, because such objects only waste space.
func (p *remoteProbe) deleteOldTestObjects(ctx context.Context) {
	objects, _ := p.List(ctx, ProbePrefix)
	for _, o := range objects {
		if o.Size == probeObjectBytes && time.Since(o.Modified) > 2*probeLockDuration {
			_ = p.Delete(ctx, o.Name)
		}
	}
}

func (p *remoteProbe) checkTestObjectDeletable(ctx context.Context) error {
	switch err := p.Delete(ctx, p.name); {
	case errors.Is(err, ErrLocked):
		p.report.addWarning("the bucket locks new objects automatically; unless you add the remote with object lock, Isonomia does not extend the locks of old objects that new backups still use")
		return nil
	case errors.Is(err, ErrDenied):
		p.report.addWarning("the login for the backup remote may not delete objects, so old backups cannot be pruned")
		return nil
	case err != nil:
		return err
	}
	if _, err := p.Get(ctx, p.name, 0, 1); !errors.Is(err, ErrNotFound) {
		return cmp.Or(err, fmt.Errorf("%s was deleted, but still exists on the remote", p.name))
	}
	return nil
}

// checkTestObjectReadable checks that the test object is listed, and can be read both whole and in part.
func (p *remoteProbe) checkTestObjectReadable(ctx context.Context) error {
	listed, err := p.List(ctx, p.name)
	if err != nil {
		return err
	}
	if len(listed) != 1 {
		return fmt.Errorf("%s was written, but the remote does not list it", p.name)
	}
	if listed[0].Size != probeObjectBytes {
		return fmt.Errorf("the backup remote changes data: %d bytes were written, but the remote lists a size of %d", probeObjectBytes, listed[0].Size)
	}
	for _, r := range []struct{ offset, length int64 }{{0, 2 * probeObjectBytes}, {probeObjectBytes / 2, 100}} {
		got, err := p.Get(ctx, p.name, r.offset, r.length)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, p.data[r.offset:min(r.offset+r.length, probeObjectBytes)]) {
			return fmt.Errorf("the backup remote changes data: what was read from offset %d differs from what was written", r.offset)
		}
	}
	return nil
}
