package repository

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// catalog finds the objects of one scope. It is a sorted slice, which takes a fraction of the memory of a map.
type catalog struct {
	packs []*pack // oldest first
	slots func() []slot
}

type slot struct{ prefix, pack, entry uint32 }

func prefixOf(id tree.ID) uint32 { return binary.BigEndian.Uint32(id[:]) }

func oldestFirst(a, b *pack) int {
	return cmp.Or(a.created.Compare(b.created), a.digest.compare(b.digest))
}

// catalogsOf reuses the old catalogs of scopes whose packs are the same.
func catalogsOf(packs map[digest]*pack, old map[Scope]*catalog) map[Scope]*catalog {
	byScope := map[Scope][]*pack{}
	for _, p := range slices.SortedFunc(maps.Values(packs), oldestFirst) {
		byScope[p.scope] = append(byScope[p.scope], p)
	}
	out := map[Scope]*catalog{}
	for scope, packs := range byScope {
		if out[scope] = old[scope]; old[scope] == nil || !slices.Equal(old[scope].packs, packs) {
			out[scope] = &catalog{packs, sync.OnceValue(func() []slot { return slotsOf(packs) })}
		}
	}
	return out
}

func slotsOf(packs []*pack) []slot {
	count := 0
	for _, p := range packs {
		count += len(p.entries)
	}
	slots := make([]slot, 0, count)
	for i, p := range packs {
		for j, e := range p.entries {
			slots = append(slots, slot{prefixOf(e.id), uint32(i), uint32(j)})
		}
	}
	slices.SortFunc(slots, func(a, b slot) int { return cmp.Or(cmp.Compare(a.prefix, b.prefix), cmp.Compare(a.pack, b.pack)) })
	return slots
}

// location is one copy of an object.
type location struct {
	pack  *pack
	entry int
}

func (l location) key() key  { return key{l.pack.kind, l.pack.entries[l.entry].id} }
func (l location) from() int { return l.pack.offset(l.entry) }
func (l location) to() int   { return l.pack.offset(l.entry + 1) }

// copies returns where an object is: the best condition first, then the oldest.
func (v *view) copies(scope Scope, k key) (found []location) {
	c := v.catalogs[scope]
	if c == nil {
		return nil
	}
	slots, prefix := c.slots(), prefixOf(k.id)
	i, _ := slices.BinarySearchFunc(slots, prefix, func(s slot, prefix uint32) int { return cmp.Compare(s.prefix, prefix) })
	for ; i < len(slots) && slots[i].prefix == prefix; i++ {
		if at := (location{c.packs[slots[i].pack], int(slots[i].entry)}); at.key() == k {
			found = append(found, at)
		}
	}
	slices.SortStableFunc(found, func(a, b location) int { return cmp.Compare(v.condition(a.pack), v.condition(b.pack)) })
	return found
}

// best returns the first of an object's copies, or nil, and its condition.
func (v *view) best(scope Scope, k key) (*pack, condition) {
	if found := v.copies(scope, k); len(found) > 0 {
		return found[0].pack, v.condition(found[0].pack)
	}
	return nil, missing
}
