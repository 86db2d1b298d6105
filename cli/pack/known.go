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

// Known is a container image that was unpacked and sent before. A node that still has all of it needs nothing.
type Known struct {
	Tree    string       `json:"tree"`
	Said    image.Config `json:"said"`
	Objects []string     `json:"objects"` // their ids
}

const (
	askAtOnce = 4096 // objects in one question to a node
	// rules are those by which an image becomes a package. Others make others of the same image.
	rules = "1"
)

func knownPath(cache, digest, system string) string {
	sum := sha256.Sum256([]byte("image " + rules + " " + digest + " " + system))
	return filepath.Join(cache, hex.EncodeToString(sum[:]))
}

// Recall returns what is known of an image, by the digest of its content, if the node has all of it.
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

// Remember keeps what became of an image. If that fails, the next deployment does the work again.
func Remember(cache, digest, system string, k Known) {
	if digest == "" {
		return
	}
	forgetUnused(cache)
	if raw, err := json.Marshal(k); err == nil && os.MkdirAll(cache, 0o700) == nil {
		_ = durable.WriteFile(knownPath(cache, digest, system), raw, 0o600)
	}
}

// FileDigest returns one of a file's content; "" for a directory.
func FileDigest(path string) string {
	sum, err := digestOf(path)
	if err != nil {
		return ""
	}
	return "file:" + sum
}
