package pack

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/image"
)

// Known is the cache entry of a container image that was sent before. If the node still has all its objects, unpacking is skipped.
type Known struct {
	Tree    string       `json:"tree"`
	Said    image.Config `json:"said"`
	Objects []string     `json:"objects"` // their ids
}

const (
	askAtOnce = 4096 // objects in one request to a node
	// rules is the version of the conversion from image to package. It is part of the cache key.
	rules = "1"
)

func knownPath(cache, digest, system string) string {
	sum := sha256.Sum256([]byte("image " + rules + " " + digest + " " + system))
	return filepath.Join(cache, hex.EncodeToString(sum[:]))
}

// Recall returns the cache entry for the image with this digest. ok is false unless the node has all its objects.
func Recall(ctx context.Context, cache, digest, system string, node *Remote) (k Known, ok bool) {
	path := knownPath(cache, digest, system)
	raw, err := os.ReadFile(path)
	if digest == "" || err != nil || json.Unmarshal(raw, &k) != nil || len(k.Objects) == 0 {
		return k, false
	}
	for some := range slices.Chunk(k.Objects, askAtOnce) {
		if absent, err := node.client.Missing(ctx, some); err != nil || len(absent) > 0 {
			return k, false
		}
	}
	now := time.Now()
	_ = os.Chtimes(path, now, now) // at worst it is forgotten one day
	return k, true
}

// Remember stores the cache entry for an image. If that fails, the next deployment unpacks the image again.
func Remember(cache, digest, system string, k Known) {
	if digest == "" {
		return
	}
	forgetUnused(cache)
	if raw, err := json.Marshal(k); err == nil && os.MkdirAll(cache, 0o700) == nil {
		_ = durable.WriteFile(knownPath(cache, digest, system), raw, 0o600)
	}
}

// anySystem stands in the cache key of a layer.
const anySystem = "layer"

// RecallLayer returns the tree that this machine has made of the layer with a digest, or "".
func RecallLayer(cache, digest string) string {
	var k Known
	if raw, err := os.ReadFile(knownPath(cache, digest, anySystem)); err != nil || json.Unmarshal(raw, &k) != nil {
		return ""
	}
	return k.Tree
}

// RememberLayer stores the cache entry for a layer.
func RememberLayer(cache, digest, tree string) { Remember(cache, digest, anySystem, Known{Tree: tree}) }

// FileDigest returns a digest of a file's content, or "" if path is a directory or cannot be read.
func FileDigest(path string) string {
	sum, err := digestOf(path)
	if err != nil {
		return ""
	}
	return "file:" + sum
}
