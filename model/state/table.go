package state

import "iter"

// Table is a persistent map with ordered keys. Set and Delete return a new Table in O(log n) and leave the old one
// as it was. So a State may be read while the next one is made. The zero Table is empty.
//
// It is a B-tree, not a hash trie: every loop over a table must run in the same order on every node. Many queries
// are for a prefix (instances of a node, generations of a system).
//
// Each package that sees State compiles each method for each type of value. So the methods are few, only cast, and are
// not inlined.
type Table[V any] struct{ rows untypedTable }

// thawed returns a table that Set and Delete change in place until it is frozen. Only Apply uses it, to change many keys
// at a time. A loop over the table still sees it as it was when the loop began.
func thawed[V any](t Table[V]) Table[V] { return Table[V]{untypedTable{t.rows.frozen, &mutableTree{}}} }

// frozen returns the table that a thawed one has become. If nothing was changed, it equals the one that was thawed.
func frozen[V any](t Table[V]) Table[V] {
	if t.Len() == 0 {
		return Table[V]{}
	}
	return Table[V]{untypedTable{frozen: readableBTree(t.rows)}}
}

// Get finds the value of key.
//
//go:noinline
func (t Table[V]) Get(key string) (v V, ok bool) {
	if p, ok := t.rows.get(key).(*V); ok {
		return *p, true
	}
	return v, false
}

// Ref is Get without a copy of the value, which the caller must not change. It returns nil where key is absent.
//
//go:noinline
func (t Table[V]) Ref(key string) *V {
	p, _ := t.rows.get(key).(*V)
	return p
}

// At is Get without the flag: the zero value where key is absent.
//
//go:noinline
func (t Table[V]) At(key string) (v V) {
	if p, ok := t.rows.get(key).(*V); ok {
		return *p
	}
	return v
}

// Has reports whether key is present.
//
//go:noinline
func (t Table[V]) Has(key string) bool { return t.rows.get(key) != nil }

// Set returns a table in which key has value v.
//
//go:noinline
func (t Table[V]) Set(key string, v V) Table[V] { return Table[V]{t.rows.set(key, &v)} }

// Delete returns a table without key.
//
//go:noinline
func (t Table[V]) Delete(key string) Table[V] { return Table[V]{t.rows.delete(key)} }

// Len returns the number of keys.
//
//go:noinline
func (t Table[V]) Len() int { return t.rows.len() }

// All yields every key and value in key order.
//
//go:noinline
func (t Table[V]) All() iter.Seq2[string, V] { return t.Prefix("") }

// Prefix yields the keys that begin with prefix, in order.
//
//go:noinline
func (t Table[V]) Prefix(prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.rows.each(prefix, func(key string, p any) bool { return yield(key, *p.(*V)) })
	}
}

// Refs is Prefix without copies of the values, which the caller must not change. An Instance has about a kilobyte.
//
//go:noinline
func (t Table[V]) Refs(prefix string) iter.Seq2[string, *V] {
	return func(yield func(string, *V) bool) {
		t.rows.each(prefix, func(key string, p any) bool { return yield(key, p.(*V)) })
	}
}
