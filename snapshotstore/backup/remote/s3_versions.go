package remote

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"
)

type objectVersion struct {
	id, etag       string
	size           int64
	modified       time.Time
	latest, marker bool
}

// versionHistory holds the versions of one object, in the order of the listing.
type versionHistory []objectVersion

// oldestDataVersion returns the oldest version that is not a delete marker. Equal times are resolved by the listing's order, which is newest first.
func (h versionHistory) oldestDataVersion() (oldest objectVersion, found bool) {
	for _, v := range h {
		if !v.marker && (!found || oldest.latest || !v.latest && !v.modified.After(oldest.modified)) {
			oldest, found = v, true
		}
	}
	return oldest, found
}

// mayHide reports whether a read without a version id may return something other than v's content. A repeated Put hides nothing, but with
// SSE-KMS it gets another ETag.
func (h versionHistory) mayHide(v objectVersion) bool {
	return slices.ContainsFunc(h, func(top objectVersion) bool {
		return top.latest && (top.marker || top.size != v.size || top.etag != v.etag)
	})
}

// isVersioned reports whether the bucket may contain object versions, and the login may list them.
func (b *s3Backend) isVersioned(t *operationAttempt) (bool, error) {
	if known := b.hasVersions.Load(); known != nil {
		return *known, nil
	}
	config, err := b.client.GetBucketVersioning(t.ctx, b.url.Bucket)
	versioned := config.Enabled() || config.Suspended()
	if err = b.classifyError(err); versioned || errors.Is(err, ErrDenied) {
		_, err = b.listVersions(t, ProbePrefix, true)
		versioned = err == nil
	}
	if isRejectedByServer(err) || isUnexpectedXML(err) {
		_, err = b.listVersions(t, ProbePrefix, false) // check that a plain listing works: if the login cannot list at all, the refusal says nothing about versioning
	}
	if err != nil {
		return false, err
	}
	b.hasVersions.Store(&versioned)
	t.reportProgress()
	return versioned, nil
}

// oldestVersion is the id of an object's oldest version, as the last listing showed it.
type oldestVersion struct {
	id    string
	alone bool // the object had no other version, and no delete marker
}

func (b *s3Backend) cachedOldestVersion(name string) (oldestVersion, bool) {
	found, _ := b.oldest.Load(name)
	v, ok := found.(oldestVersion)
	return v, ok
}

// withOldestVersion calls op with the ID of an object's oldest version, or with "" if the bucket is not versioned.
func (b *s3Backend) withOldestVersion(t *operationAttempt, name string, op func(version string) error) error {
	if versioned, err := b.isVersioned(t); err != nil {
		return err
	} else if !versioned {
		return op("")
	}
	if known, ok := b.cachedOldestVersion(name); ok {
		if err := op(known.id); !errors.Is(err, ErrNotFound) {
			return err
		}
		b.oldest.Delete(name)
	}
	entries, err := b.listVersions(t, name, true)
	if err != nil {
		return err
	}
	oldest, ok := entries[name].oldestDataVersion()
	if !ok {
		return ErrNotFound
	}
	b.oldest.Store(name, oldestVersion{oldest.id, len(entries[name]) == 1})
	return op(oldest.id)
}

// deleteVersions deletes all versions of an object, the oldest last, so that a newer version never becomes the one that is read.
func (b *s3Backend) deleteVersions(t *operationAttempt, name string) error {
	entries, err := b.listVersions(t, name, true)
	if err != nil {
		return err
	}
	all := entries[name]
	if oldest, ok := all.oldestDataVersion(); ok {
		all = append(slices.DeleteFunc(all, func(v objectVersion) bool { return v.id == oldest.id }), oldest)
	}
	b.oldest.Delete(name)
	for _, v := range all {
		err := b.remove(t, name, minio.RemoveObjectOptions{VersionID: v.id})
		if isRejectedByServer(err) { // query the object's lock, because providers word the refusal to delete a locked object in different ways
			if _, until, askErr := b.getObjectRetention(t, name, v.id); errors.Is(askErr, ErrUnavailable) {
				return askErr
			} else if time.Since(until) < maxClockSkew {
				return fmt.Errorf("%w until %s", ErrLocked, until.UTC().Format(time.RFC3339))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkSupportsObjectLock fails for an unversioned bucket, whose server might ignore a lock request or store it as the object's content.
func (b *s3Backend) checkSupportsObjectLock(t *operationAttempt) error {
	versioned, err := b.isVersioned(t)
	if err == nil && !versioned {
		return fmt.Errorf("object lock is %w: bucket %s keeps no versions, or the login may not list them; use a bucket that was created with object lock",
			ErrUnsupported, b.url.Bucket)
	}
	return err
}

func (b *s3Backend) extendLock(t *operationAttempt, name string, until time.Time) error {
	if err := b.checkSupportsObjectLock(t); err != nil {
		return err
	}
	return b.withOldestVersion(t, name, func(version string) error {
		err := b.setRetention(t, name, version, until)
		if isRejectedByServer(err) { // a refusal is expected if the object is already locked for longer
			if _, present, askErr := b.getObjectRetention(t, name, version); errors.Is(askErr, ErrUnavailable) || !present.Before(until) {
				return askErr
			}
		}
		return err
	})
}

func (b *s3Backend) setRetention(t *operationAttempt, name, version string, until time.Time) error {
	defer t.reportProgress()
	return b.classifyError(b.client.PutObjectRetention(t.ctx, b.url.Bucket, b.prefix+name,
		minio.PutObjectRetentionOptions{Mode: new(minio.Compliance), RetainUntilDate: new(roundUpToSecond(until)), VersionID: version}))
}

func (b *s3Backend) getObjectRetention(t *operationAttempt, name, version string) (minio.RetentionMode, time.Time, error) {
	defer t.reportProgress()
	mode, until, err := b.client.GetObjectRetention(t.ctx, b.url.Bucket, b.prefix+name, version)
	if err != nil || mode == nil || until == nil {
		return "", time.Time{}, b.classifyError(err)
	}
	return *mode, *until, nil
}

// roundUpToSecond rounds a lock's expiry up to whole seconds, which is the precision that servers store.
func roundUpToSecond(t time.Time) time.Time {
	return t.Add(time.Second - 1).Truncate(time.Second).UTC()
}
