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

// probeLock is how long the scratch object is locked: in the future also by the server's clock.
const probeLock = maxClockSkew + 5*time.Minute

// checkSettings looks at the bucket's versioning and lifecycle rules.
func (b *bucket) checkSettings(t *try) (report Report, err error) {
	if report.Versioned, err = b.versioned(t); err != nil {
		return report, err
	}
	if b.lock > 0 {
		if err := b.checkLockable(t); err != nil {
			return report, err
		}
	}
	if config, _ := b.client.GetBucketVersioning(t.ctx, b.url.Bucket); config.Enabled() && !report.Versioned {
		report.warn("the bucket keeps versions that the login may not list (s3:ListBucketVersions), so pruning frees no space")
	}
	t.progress()
	if err = b.checkLifecycle(t); errors.Is(err, ErrDenied) {
		report.warn("the login may not read the bucket's lifecycle rules; make sure that no rule expires objects, because new backups reuse old objects")
		return report, nil
	}
	return report, err
}

// checkLock does to the locked scratch object what a thief would. Whether the server refuses does not matter: the
// object and its lock must be there afterwards.
func (p *probe) checkLock(ctx context.Context, b *bucket) error {
	onOldest := func(op func(t *try, version string) error) error {
		return p.change(ctx, func(t *try) error {
			return b.withOldest(t, p.name, func(version string) error { return op(t, version) })
		})
	}
	lockedUntil := func(want time.Time, otherwise string) error {
		return onOldest(func(t *try, version string) error {
			mode, until, err := b.retention(t, p.name, version)
			if err == nil && (mode != minio.Compliance || until.Before(want)) {
				return errors.New(otherwise)
			}
			return err
		})
	}
	if err := lockedUntil(time.Now(), "a new object is not locked in compliance mode"); err != nil {
		return err
	}
	until := time.Now().Add(probeLock + 2*time.Minute)
	if err := p.ExtendLock(ctx, p.name, until); err != nil {
		return err
	}
	if err := onOldest(func(t *try, version string) error { return p.tamper(t, b, version, until) }); err != nil {
		return err
	}
	if err := p.readBack(ctx); err != nil {
		return fmt.Errorf("a locked test object could not be read back after an attempt to delete and overwrite it: %w", err)
	}
	if err := lockedUntil(until, "an object's lock cannot be extended, or can be shortened"); err != nil {
		return err
	}
	// This takes away what hides the object, and shows that pruning can tell a lock from a failure.
	if err := p.Delete(ctx, p.name); !errors.Is(err, ErrLocked) {
		return cmp.Or(err, errors.New("the deletion of a locked object was accepted"))
	}
	return nil
}

func (p *probe) tamper(t *try, b *bucket, version string, until time.Time) error {
	_, overwritten := b.client.PutObject(t.ctx, b.url.Bucket, b.prefix+p.name, strings.NewReader("x"), 1,
		minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true})
	for _, err := range []error{
		b.explain(overwritten),
		b.setRetention(t, p.name, version, until.Add(-time.Minute)),
		b.remove(t, p.name, minio.RemoveObjectOptions{VersionID: version, GovernanceBypass: true}),
		b.remove(t, p.name, minio.RemoveObjectOptions{VersionID: version}),
		b.remove(t, p.name, minio.RemoveObjectOptions{}),
	} {
		if err != nil && !refused(err) {
			return err
		}
	}
	return nil
}
