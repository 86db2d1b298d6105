package pack

import (
	"encoding/json"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// lookup is the last answer that led this machine from a tag to one image.
type lookup struct {
	Named string    `json:"named"` // the tag's digest: for several platforms, that of their index
	At    time.Time `json:"at"`
}

func lookupPath(cache, at, image string) string { return knownPath(cache, image, "tag "+at) }

// lastLookup returns the zero value if the tag was never seen to name the image with that digest.
func lastLookup(cache, at, image string) (l lookup) {
	if raw, err := os.ReadFile(lookupPath(cache, at, image)); cache == "" || err != nil || json.Unmarshal(raw, &l) != nil {
		return lookup{}
	}
	return l
}

// LookedUp returns when this machine last found that a tag names the image with a digest, or the zero time.
func LookedUp(cache, at, digest string) time.Time { return lastLookup(cache, at, digest).At }

func (r puller) noteLookup(named, image string) {
	if raw, err := json.Marshal(lookup{named, time.Now()}); err == nil && os.MkdirAll(r.Tags, 0o700) == nil {
		_ = durable.WriteFile(lookupPath(r.Tags, r.ref.String(), image), raw, 0o600) // at worst the manifest is fetched again
	}
}

// isKnown reports whether a tag with this digest names the image that the caller has.
func (r puller) isKnown(named string) bool {
	return named == r.Have || named == lastLookup(r.Tags, r.ref.String(), r.Have).Named
}
