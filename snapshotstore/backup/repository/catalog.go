package repository

import (
	"cmp"
	"maps"
	"slices"
)

type packCatalog struct {
	packs   []*pack // the pack files of one scope, oldest first
	byTable map[*packTableLocation]*pack
}

func compareOldestFirst(a, b *pack) int {
	return cmp.Or(a.created.Compare(b.created), a.digest.compare(b.digest))
}

func packCatalogsByScope(packs map[digest]*pack) map[Scope]*packCatalog {
	out := map[Scope]*packCatalog{}
	for _, p := range slices.SortedFunc(maps.Values(packs), compareOldestFirst) {
		if out[p.scope] == nil {
			out[p.scope] = &packCatalog{byTable: map[*packTableLocation]*pack{}}
		}
		c := out[p.scope]
		c.packs = append(c.packs, p)
		c.byTable[p.entries] = p
	}
	return out
}

type objectLocation struct {
	pack  *pack
	entry int
}

func (l objectLocation) key() objectKey {
	return objectKey{l.pack.kind, l.pack.entryAtIndex(l.entry).id}
}
func (l objectLocation) startOffset() int { return l.pack.entryOffset(l.entry) }
func (l objectLocation) endOffset() int   { return l.pack.entryOffset(l.entry + 1) }

// findObjectCopies returns all locations of an object, sorted by the condition of their packs (best first), then by age (oldest first).
func (v *remoteView) findObjectCopies(scope Scope, k objectKey) (found []objectLocation) {
	c := v.catalogs[scope]
	if c == nil {
		return nil
	}
	found = slices.DeleteFunc(v.tables.findObjectLocations(k.id, c.byTable), func(at objectLocation) bool { return at.pack.kind != k.kind })
	slices.SortFunc(found, func(a, b objectLocation) int {
		return cmp.Or(cmp.Compare(v.healthOfPack(a.pack), v.healthOfPack(b.pack)), compareOldestFirst(a.pack, b.pack), cmp.Compare(a.entry, b.entry))
	})
	return found
}

// packWithBestCopy returns the pack with the preferred copy of an object, and that pack's condition. The pack is nil if there is no copy.
func (v *remoteView) packWithBestCopy(scope Scope, k objectKey) (*pack, packHealth) {
	if found := v.findObjectCopies(scope, k); len(found) > 0 {
		return found[0].pack, v.healthOfPack(found[0].pack)
	}
	return nil, packMissing
}
