package repository

import (
	"cmp"
	"maps"
	"slices"
)

// catalog has the packs of one scope.
type catalog struct {
	packs   []*pack // oldest first
	byTable map[*table]*pack
}

func oldestFirst(a, b *pack) int {
	return cmp.Or(a.created.Compare(b.created), a.digest.compare(b.digest))
}

func catalogsOf(packs map[digest]*pack) map[Scope]*catalog {
	out := map[Scope]*catalog{}
	for _, p := range slices.SortedFunc(maps.Values(packs), oldestFirst) {
		if out[p.scope] == nil {
			out[p.scope] = &catalog{byTable: map[*table]*pack{}}
		}
		c := out[p.scope]
		c.packs = append(c.packs, p)
		c.byTable[p.entries] = p
	}
	return out
}

// location is one copy of an object.
type location struct {
	pack  *pack
	entry int
}

func (l location) key() key  { return key{l.pack.kind, l.pack.entry(l.entry).id} }
func (l location) from() int { return l.pack.offset(l.entry) }
func (l location) to() int   { return l.pack.offset(l.entry + 1) }

// copies returns where an object is: the best condition first, then the oldest.
func (v *view) copies(scope Scope, k key) (found []location) {
	c := v.catalogs[scope]
	if c == nil {
		return nil
	}
	found = slices.DeleteFunc(v.tables.find(k.id, c.byTable), func(at location) bool { return at.pack.kind != k.kind })
	slices.SortFunc(found, func(a, b location) int {
		return cmp.Or(cmp.Compare(v.condition(a.pack), v.condition(b.pack)), oldestFirst(a.pack, b.pack), cmp.Compare(a.entry, b.entry))
	})
	return found
}

// best returns the first of an object's copies, or nil, and its condition.
func (v *view) best(scope Scope, k key) (*pack, condition) {
	if found := v.copies(scope, k); len(found) > 0 {
		return found[0].pack, v.condition(found[0].pack)
	}
	return nil, missing
}
