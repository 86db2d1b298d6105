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

func lookupPath(cache, at, image string) string { return knownPath(cache, image, "tag "+at) }

// lastLookup returns the cached lookup in which the tag at resolved to the image with this digest, or the zero value.
func lastLookup(cache, at, image string) (l tagLookup) {
	if raw, err := os.ReadFile(lookupPath(cache, at, image)); cache == "" || err != nil || json.Unmarshal(raw, &l) != nil {
		return tagLookup{}
	}
	return l
}

// LookedUp returns when this machine last saw the tag at resolve to the image with this digest, or the zero time.
func LookedUp(cache, at, digest string) time.Time { return lastLookup(cache, at, digest).At }

func (r puller) recordLookup(named, image string) {
	if raw, err := json.Marshal(tagLookup{named, time.Now()}); err == nil && os.MkdirAll(r.Tags, 0o700) == nil {
		_ = durable.WriteFile(lookupPath(r.Tags, r.ref.String(), image), raw, 0o600) // if this fails, the manifest is just fetched again next time
	}
}

// isUnchanged reports whether a tag with the digest named still refers to the image that the caller already has.
func (r puller) isUnchanged(named string) bool {
	return named == r.Have || named == lastLookup(r.Tags, r.ref.String(), r.Have).Named
}
