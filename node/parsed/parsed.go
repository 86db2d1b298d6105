// Package parsed caches parsed models.
package parsed

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A deploy's model is parsed by the node that plans, by the leader that builds the generation, and again when nodes change. Most deploys change
// little or nothing, so the most recently parsed models are cached.

const (
	maxCachedModels      = 4
	maxCachedSourceBytes = 1 << 19 // total size of the sources; a parsed model takes ten times as much
)

var parsedModelCache struct {
	sync.Mutex
	last []cacheEntry // oldest first
}

type cacheEntry struct {
	source [sha256.Size]byte
	size   int
	model  *config.Model
	diags  config.Diagnostics
}

// Model is config.ParseKnown with a cache, keyed by the language and the files' content. Callers must not change the model.
func Model(src state.Source) (*config.Model, config.Diagnostics) {
	sum, size := sourceDigest(src)
	parsedModelCache.Lock()
	defer parsedModelCache.Unlock() // held while parsing: a second caller with the same source waits
	i := slices.IndexFunc(parsedModelCache.last, func(p cacheEntry) bool { return p.source == sum })
	p := cacheEntry{source: sum, size: size}
	if i >= 0 {
		p = parsedModelCache.last[i]
		parsedModelCache.last = slices.Delete(parsedModelCache.last, i, i+1)
	} else {
		p.model, p.diags = config.ParseKnown(src)
	}
	parsedModelCache.last = append(parsedModelCache.last, p)
	total := 0
	for i, p := range slices.Backward(parsedModelCache.last) {
		if total += p.size; total > maxCachedSourceBytes || len(parsedModelCache.last)-i > maxCachedModels {
			parsedModelCache.last = slices.Delete(parsedModelCache.last, 0, i+1)
			break
		}
	}
	return p.model, p.diags
}

// sourceDigest returns a digest of the language, names and contents of a source's files, and their size.
func sourceDigest(src state.Source) (sum [sha256.Size]byte, size int) {
	h := sha256.New()
	h.Write([]byte(config.LanguageOf(src)))
	for _, name := range state.SortedKeys(src.Files) {
		text := src.Files[name]
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(name))))
		h.Write([]byte(name))
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(text))))
		h.Write(text)
		size += len(text)
	}
	return [sha256.Size]byte(h.Sum(nil)), cmp.Or(size, 1)
}
