package pack

import (
	"encoding/json"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// tagLookup is a cached record of the last time that a registry resolved a tag to a given image.
type tagLookup struct {
	Named string    `json:"named"` // the tag's digest; for a multi-platform image, the digest of its index
	At    time.Time `json:"at"`
}

func tagLookupCachePath(cache, at, image string) string { return knownPath(cache, image, "tag "+at) }

// lastTagLookup returns the cached record of when the image tag (parameter at) last resolved to the given digest, or the zero value.
func lastTagLookup(cache, at, image string) (l tagLookup) {
	if raw, err := os.ReadFile(tagLookupCachePath(cache, at, image)); cache == "" || err != nil || json.Unmarshal(raw, &l) != nil {
		return tagLookup{}
	}
	return l
}

// LookedUp returns when this machine last saw an image tag (parameter at) resolve to the given digest, or the zero time.
func LookedUp(cache, at, digest string) time.Time { return lastTagLookup(cache, at, digest).At }

func (r puller) recordTagLookup(named, image string) {
	if raw, err := json.Marshal(tagLookup{named, time.Now()}); err == nil && os.MkdirAll(r.Tags, 0o700) == nil {
		_ = durable.WriteFile(tagLookupCachePath(r.Tags, r.ref.String(), image), raw, 0o600) // if this fails, the manifest is just fetched again next time
	}
}

// isTagUnchanged reports whether the digest that the registry returned for a tag still refers to the image that the caller already has.
func (r puller) isTagUnchanged(named string) bool {
	return named == r.Have || named == lastTagLookup(r.Tags, r.ref.String(), r.Have).Named
}
