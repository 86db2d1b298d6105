package state

import (
	"iter"
	"strings"

	"github.com/tidwall/btree"
)

// Table is a persistent map with ordered keys. Set and Delete return a new Table in O(log n) and leave the old one
// as it was. So a State may be read while the next one is made. The zero Table is empty.
//
// It is a B-tree, not a hash trie: every loop over a table must run in the same order on every node. Many queries
// are for a prefix (instances of a node, generations of a system).
type Table[V any] struct {
	frozen *tree
	draft  *draft // not nil only between thaw and freeze
}

// tree has pointers to values, which never change. It does not know their type, or the compiler would make a tree for each type in each package that
// sees State.
type tree = btree.Map[string, any]

// draft is a tree that is changed in place.
type draft struct {
	tree  *tree // nil before the first change
	loops int   // running loops, which must not see a change
}

// thaw returns a table that Set and Delete change in place until it is frozen. Only Apply uses it, to change many keys
// at a time. A loop over the table still sees it as it was when the loop began.
func (t Table[V]) thaw() Table[V] { return Table[V]{t.frozen, &draft{}} }

// freeze returns the table that a thawed one has become. If nothing was changed, it equals the one that was thawed.
func (t Table[V]) freeze() Table[V] {
	if t.Len() == 0 {
		return Table[V]{}
	}
	return Table[V]{frozen: t.tree()}
}

// tree returns the tree to read.
func (t Table[V]) tree() *tree {
	switch {
	case t.draft != nil && t.draft.tree != nil:
		return t.draft.tree
	case t.frozen != nil:
		return t.frozen
	}
	return btree.NewMap[string, any](tableDegree)
}

// bare reports whether the table has no tree yet. Gates look into empty tables all the time, and should not allocate one.
func (t Table[V]) bare() bool { return t.frozen == nil && (t.draft == nil || t.draft.tree == nil) }

// writable returns a table with the same content, whose tree no reader has.
func (t Table[V]) writable() Table[V] {
	if t.draft != nil && t.draft.tree != nil && t.draft.loops == 0 {
		return t
	}
	head := *t.tree() // Copy writes to its receiver, which other goroutines read
	if t.draft == nil {
		return Table[V]{frozen: head.Copy()}
	}
	t.draft.tree = head.Copy()
	return t
}

// Get finds the value of key.
func (t Table[V]) Get(key string) (v V, ok bool) {
	if p := t.Ref(key); p != nil {
		return *p, true
	}
	return v, false
}

// Ref is Get without a copy of the value, which the caller must not change. It returns nil where key is absent.
func (t Table[V]) Ref(key string) *V {
	if t.bare() {
		return nil
	}
	p, _ := t.tree().Get(key)
	v, _ := p.(*V)
	return v
}

// At is Get without the flag: the zero value where key is absent.
func (t Table[V]) At(key string) V {
	v, _ := t.Get(key)
	return v
}

// Has reports whether key is present.
func (t Table[V]) Has(key string) bool { return t.Ref(key) != nil }

// Set returns a table in which key has value v.
func (t Table[V]) Set(key string, v V) Table[V] {
	t = t.writable()
	t.tree().Set(key, &v)
	return t
}

// Delete returns a table without key.
func (t Table[V]) Delete(key string) Table[V] {
	if t.Has(key) {
		t = t.writable()
		t.tree().Delete(key)
	}
	return t
}

// Len returns the number of keys.
func (t Table[V]) Len() int { return t.tree().Len() }

// All yields every key and value in key order.
func (t Table[V]) All() iter.Seq2[string, V] { return t.Prefix("") }

// Prefix yields the keys that begin with prefix, in order.
func (t Table[V]) Prefix(prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.Refs(prefix)(func(key string, v *V) bool { return yield(key, *v) })
	}
}

// Refs is Prefix without copies of the values, which the caller must not change. An Instance has about a kilobyte.
func (t Table[V]) Refs(prefix string) iter.Seq2[string, *V] {
	return func(yield func(string, *V) bool) {
		if t.bare() {
			return
		}
		if t.draft != nil {
			t.draft.loops++
			defer func() { t.draft.loops-- }()
		}
		t.tree().Ascend(prefix, func(key string, p any) bool { return strings.HasPrefix(key, prefix) && yield(key, p.(*V)) })
	}
}

// Last returns the greatest key under prefix.
func (t Table[V]) Last(prefix string) (last string, v V, ok bool) {
	t.tree().Descend(prefix+"\xff", func(key string, p any) bool {
		if strings.HasPrefix(key, prefix) {
			last, v, ok = key, *p.(*V), true
		}
		return false
	})
	return last, v, ok
}
