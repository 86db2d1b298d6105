package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// probeLockDuration is how long the probe's test object is locked. It exceeds maxClockSkew, so the lock is in the server's future too.
const probeLockDuration = maxClockSkew + 5*time.Minute

// checkVersioningAndLifecycle checks the bucket's versioning and lifecycle rules for settings that endanger backups.
func (b *s3Backend) checkVersioningAndLifecycle(t *operationAttempt) (report Report, err error) {
	if report.Versioned, err = b.isVersioned(t); err != nil {
		return report, err
	}
	if b.lock > 0 {
		if err := b.checkSupportsObjectLock(t); err != nil {
			return report, err
		}
	}
	if config, _ := b.client.GetBucketVersioning(t.ctx, b.url.Bucket); config.Enabled() && !report.Versioned {
		report.addWarning("the bucket keeps versions that the login may not list (s3:ListBucketVersions), so pruning frees no space")
	}
	t.reportProgress()
	if err = b.checkLifecycle(t); errors.Is(err, ErrDenied) {
		report.addWarning("the login may not read the bucket's lifecycle rules; make sure that no rule expires objects, because new backups reuse old objects")
		return report, nil
	}
	return report, err
}

// checkObjectLockEnforced tries to overwrite, unlock and delete the locked test object, as an attacker would. The server's answers do not matter; the object and
// its lock must still exist afterwards.
func (p *remoteProbe) checkObjectLockEnforced(ctx context.Context, b *s3Backend) error {
	onOldest := func(op func(t *operationAttempt, version string) error) error {
		return p.retryWrite(ctx, func(t *operationAttempt) error {
			return b.withOldestVersion(t, p.name, func(version string) error { return op(t, version) })
		})
	}
	lockedUntil := func(want time.Time, otherwise string) error {
		return onOldest(func(t *operationAttempt, version string) error {
			mode, until, err := b.getObjectRetention(t, p.name, version)
			if err == nil && (mode != minio.Compliance || until.Before(want)) {
				return errors.New(otherwise)
			}
			return err
		})
	}
	if err := lockedUntil(time.Now(), "a new object is not locked in compliance mode"); err != nil {
		return err
	}
	until := time.Now().Add(probeLockDuration + 2*time.Minute)
	if err := p.ExtendLock(ctx, p.name, until); err != nil {
		return err
	}
	if err := onOldest(func(t *operationAttempt, version string) error { return p.tamperWithLockedObject(t, b, version, until) }); err != nil {
		return err
	}
	if err := p.checkTestObjectReadable(ctx); err != nil {
		return fmt.Errorf("a locked test object could not be read back after an attempt to delete and overwrite it: %w", err)
	}
	if err := lockedUntil(until, "an object's lock cannot be extended, or can be shortened"); err != nil {
		return err
	}
	// Delete removes the delete marker and newer versions. It must return ErrLocked, or pruning could not tell a locked object from a failure.
	if err := p.Delete(ctx, p.name); !errors.Is(err, ErrLocked) {
		return cmp.Or(err, errors.New("the deletion of a locked object was accepted"))
	}
	return nil
}

func (p *remoteProbe) tamperWithLockedObject(t *operationAttempt, b *s3Backend, version string, until time.Time) error {
	_, overwritten := b.client.PutObject(t.ctx, b.url.Bucket, b.prefix+p.name, strings.NewReader("x"), 1,
		minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true})
	for _, err := range []error{
		b.classifyError(overwritten),
		b.setRetention(t, p.name, version, until.Add(-time.Minute)),
		b.remove(t, p.name, minio.RemoveObjectOptions{VersionID: version, GovernanceBypass: true}),
		b.remove(t, p.name, minio.RemoveObjectOptions{VersionID: version}),
		b.remove(t, p.name, minio.RemoveObjectOptions{}),
	} {
		if err != nil && !isRejectedByServer(err) {
			return err
		}
	}
	return nil
}
