package state

import (
	"iter"
	"strings"

	iradix "github.com/hashicorp/go-immutable-radix/v2"
)

// Table is a persistent map with ordered keys. Set and Delete return a new Table in O(key length) and leave the old one
// as it was. So a State may be read while the next one is made. The zero Table is empty.
//
// It is a radix tree, not a hash trie: every loop over a table must run in the same order on every node. Many queries
// are for a prefix (instances of a node, generations of a system). The tree has pointers to values, which never change.
// It does not know their type, or the compiler would make a tree for each type in each package that sees State.
type Table[V any] struct {
	tree *iradix.Tree[any]
	txn  *iradix.Txn[any] // nil but between thaw and freeze
}

// thaw returns a table that Set and Delete change in place until it is frozen: for Apply alone, which changes many keys at a time.
// A loop over it still sees it as it was when the loop began.
func (t Table[V]) thaw() Table[V] {
	if t.tree == nil {
		t.tree = iradix.New[any]()
	}
	t.txn = t.tree.Txn()
	return t
}

// freeze returns the table that a thawed one has become.
func (t Table[V]) freeze() Table[V] {
	next := t.txn.Commit()
	if next.Root() == t.tree.Root() {
		next = t.tree // nothing was changed: it is the same table
	}
	if next.Len() == 0 {
		next = nil
	}
	return Table[V]{tree: next}
}

// root returns where a loop begins; nil if the table is empty.
func (t Table[V]) root() *iradix.Node[any] {
	switch {
	case t.txn != nil:
		return t.txn.Clone().Root() // what is changed from now on is copied first
	case t.tree != nil:
		return t.tree.Root()
	}
	return nil
}

// Get finds the value of key.
func (t Table[V]) Get(key string) (V, bool) {
	if p := t.find(key); p != nil {
		return *p, true
	}
	var zero V
	return zero, false
}

func (t Table[V]) find(key string) *V {
	var found any
	if t.txn != nil {
		found, _ = t.txn.Get([]byte(key))
	} else if t.tree != nil {
		found, _ = t.tree.Get([]byte(key))
	}
	p, _ := found.(*V)
	return p
}

// At is Get without the flag: the zero value where key is absent.
func (t Table[V]) At(key string) V {
	v, _ := t.Get(key)
	return v
}

// Has reports whether key is present.
func (t Table[V]) Has(key string) bool {
	return t.find(key) != nil
}

// Set returns a table in which key has value v.
func (t Table[V]) Set(key string, v V) Table[V] {
	if t.txn != nil {
		t.txn.Insert([]byte(key), &v)
		return t
	}
	tree := t.tree
	if tree == nil {
		tree = iradix.New[any]()
	}
	next, _, _ := tree.Insert([]byte(key), &v)
	return Table[V]{tree: next}
}

// Delete returns a table without key.
func (t Table[V]) Delete(key string) Table[V] {
	if t.txn != nil {
		t.txn.Delete([]byte(key))
		return t
	}
	if t.tree == nil {
		return t
	}
	next, _, _ := t.tree.Delete([]byte(key))
	return Table[V]{tree: next}
}

// Len returns the number of keys.
func (t Table[V]) Len() int {
	if t.txn != nil {
		return t.txn.Clone().Commit().Len()
	}
	if t.tree == nil {
		return 0
	}
	return t.tree.Len()
}

// All yields every key and value in key order.
func (t Table[V]) All() iter.Seq2[string, V] { return t.Prefix("") }

// Prefix yields the keys that begin with prefix, in order.
func (t Table[V]) Prefix(prefix string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		root := t.root()
		if root == nil {
			return
		}
		it := root.Iterator()
		it.SeekPrefix([]byte(prefix))
		for k, v, ok := it.Next(); ok; k, v, ok = it.Next() {
			if !yield(string(k), *v.(*V)) {
				return
			}
		}
	}
}

// Last returns the greatest key under prefix.
func (t Table[V]) Last(prefix string) (string, V, bool) {
	var zero V
	root := t.root()
	if root == nil {
		return "", zero, false
	}
	it := root.ReverseIterator()
	it.SeekReverseLowerBound([]byte(prefix + "\xff"))
	k, v, ok := it.Previous()
	if !ok || !strings.HasPrefix(string(k), prefix) {
		return "", zero, false
	}
	return string(k), *v.(*V), true
}
