package remote

import (
	"bytes"
	"context"
	"fmt"
	"slices"
)

// comparedAtOnce is how many bytes of each of two versions are held in memory.
const comparedAtOnce = 4 << 20

// IsHidden reports whether another program has deleted or overwritten an object, so that it survives only as an old version. It may download the
// object twice, so call it only for an Object with MayBeHidden.
func IsHidden(ctx context.Context, opened Store, name string) (bool, error) {
	s, b, ok := bucketOf(opened)
	if !ok {
		return false, nil
	}
	hidden, err := retryWhileUnavailable(ctx, s, func(t *operationAttempt) (bool, error) { return b.isHidden(t, name) })
	if err != nil {
		return false, fmt.Errorf("compare the versions of %s: %w", name, err)
	}
	return hidden, nil
}

func (b *s3Backend) isHidden(t *operationAttempt, name string) (bool, error) {
	entries, err := b.listVersions(t, name, true)
	if err != nil {
		return false, err
	}
	all := entries[name]
	oldest, ok := all.oldestDataVersion()
	if !ok || !all.mayHide(oldest) {
		return false, nil
	}
	top := all[slices.IndexFunc(all, func(v objectVersion) bool { return v.latest })]
	if top.marker || top.size != oldest.size {
		return true, nil
	}
	for offset := int64(0); offset < oldest.size; offset += comparedAtOnce {
		ours, err := b.getVersion(t, name, oldest.id, offset, comparedAtOnce)
		if err != nil {
			return false, err
		}
		theirs, err := b.getVersion(t, name, top.id, offset, comparedAtOnce)
		switch {
		case isRejectedByServer(err): // somebody has encrypted it with a key that this login lacks
			return true, nil
		case err != nil:
			return false, err
		case !bytes.Equal(ours, theirs):
			return true, nil
		}
	}
	return false, nil
}
