package remote

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"
)

// version is one content that a name has had, or a delete marker.
type version struct {
	id, etag       string
	size           int64
	modified       time.Time
	latest, marker bool
}

// history is the versions of a name as they were listed.
type history []version

// oldest returns the first content. Times may be whole seconds; then the order decides, which is newest first.
func (h history) oldest() (oldest version, found bool) {
	for _, v := range h {
		if !v.marker && (!found || oldest.latest || !v.latest && !v.modified.After(oldest.modified)) {
			oldest, found = v, true
		}
	}
	return oldest, found
}

// hides reports whether a plain read would miss the content of v. A repeated Put hides nothing.
func (h history) hides(v version) bool {
	return slices.ContainsFunc(h, func(top version) bool { return top.latest && (top.marker || top.size != v.size || top.etag != v.etag) })
}

// versioned reports whether the bucket may have versions, and the login may list them.
func (b *bucket) versioned(t *try) (bool, error) {
	if known := b.hasVersions.Load(); known != nil {
		return *known, nil
	}
	config, err := b.client.GetBucketVersioning(t.ctx, b.url.Bucket)
	versioned := config.Enabled() || config.Suspended()
	if err = b.explain(err); versioned || errors.Is(err, ErrDenied) {
		_, err = b.entries(t, ProbePrefix, true)
		versioned = err == nil
	}
	if refused(err) || otherDocument(err) {
		_, err = b.entries(t, ProbePrefix, false) // a login that may do nothing today tells nothing about the bucket
	}
	if err != nil {
		return false, err
	}
	b.hasVersions.Store(&versioned)
	t.progress()
	return versioned, nil
}

// oldestVersion is what the last listing has shown of a name.
type oldestVersion struct {
	id    string
	alone bool // there was no other version, and no delete marker
}

func (b *bucket) knownOldest(name string) (oldestVersion, bool) {
	found, _ := b.oldest.Load(name)
	v, ok := found.(oldestVersion)
	return v, ok
}

// withOldest calls op with the ID of a name's oldest version, or with "" in a bucket without versions.
func (b *bucket) withOldest(t *try, name string, op func(version string) error) error {
	if versioned, err := b.versioned(t); err != nil {
		return err
	} else if !versioned {
		return op("")
	}
	if known, ok := b.knownOldest(name); ok {
		if err := op(known.id); !errors.Is(err, ErrNotFound) {
			return err
		}
		b.oldest.Delete(name)
	}
	entries, err := b.entries(t, name, true)
	if err != nil {
		return err
	}
	oldest, ok := entries[name].oldest()
	if !ok {
		return ErrNotFound
	}
	b.oldest.Store(name, oldestVersion{oldest.id, len(entries[name]) == 1})
	return op(oldest.id)
}

// deleteVersions deletes the oldest version last, so that no other ever takes its place.
func (b *bucket) deleteVersions(t *try, name string) error {
	entries, err := b.entries(t, name, true)
	if err != nil {
		return err
	}
	all := entries[name]
	if oldest, ok := all.oldest(); ok {
		all = append(slices.DeleteFunc(all, func(v version) bool { return v.id == oldest.id }), oldest)
	}
	b.oldest.Delete(name)
	for _, v := range all {
		err := b.remove(t, name, minio.RemoveObjectOptions{VersionID: v.id})
		if refused(err) { // providers differ in how they say "locked"
			if _, until, askErr := b.retention(t, name, v.id); errors.Is(askErr, ErrUnavailable) {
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

// checkLockable keeps requests for locks from servers that ignore them, or take them for a new content.
func (b *bucket) checkLockable(t *try) error {
	versioned, err := b.versioned(t)
	if err == nil && !versioned {
		return fmt.Errorf("object lock is %w: bucket %s keeps no versions, or the login may not list them; use a bucket that was created with object lock",
			ErrUnsupported, b.url.Bucket)
	}
	return err
}

func (b *bucket) extendLock(t *try, name string, until time.Time) error {
	if err := b.checkLockable(t); err != nil {
		return err
	}
	return b.withOldest(t, name, func(version string) error {
		err := b.setRetention(t, name, version, until)
		if refused(err) { // as it must be if the lock is longer already
			if _, present, askErr := b.retention(t, name, version); errors.Is(askErr, ErrUnavailable) || !present.Before(until) {
				return askErr
			}
		}
		return err
	})
}

func (b *bucket) setRetention(t *try, name, version string, until time.Time) error {
	defer t.progress()
	return b.explain(b.client.PutObjectRetention(t.ctx, b.url.Bucket, b.prefix+name,
		minio.PutObjectRetentionOptions{Mode: new(minio.Compliance), RetainUntilDate: new(lockTime(until)), VersionID: version}))
}

func (b *bucket) retention(t *try, name, version string) (minio.RetentionMode, time.Time, error) {
	defer t.progress()
	mode, until, err := b.client.GetObjectRetention(t.ctx, b.url.Bucket, b.prefix+name, version)
	if err != nil || mode == nil || until == nil {
		return "", time.Time{}, b.explain(err)
	}
	return *mode, *until, nil
}

// lockTime rounds up to the whole seconds that servers keep.
func lockTime(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second).UTC() }
