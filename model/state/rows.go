package state

import (
	"strings"

	"github.com/tidwall/btree"
)

// untypedTable is the non-generic core of Table. It stores pointers to values, and the values never change.
//
// No field or method signature may mention tableBTree, or every package that imports State would compile the generic B-tree. For the same reason, the
// methods that Table calls must not be inlined.
type untypedTable struct {
	frozen any          // a *tableBTree, or nil
	draft  *mutableTree // non-nil only while the table is mutable, between thaw and freeze
}

type tableBTree = btree.Map[string, any]

// mutableTree is a private copy of a table's B-tree, which is changed in place.
type mutableTree struct {
	tree  any // a *tableBTree; nil before the first change
	loops int // number of iterations in progress, which must not see a change
}

// readableBTree returns the B-tree to read, or nil. Preconditions often read empty tables, which should not allocate a tree.
func readableBTree(r untypedTable) *tableBTree {
	current := r.frozen
	if r.isChanged() {
		current = r.draft.tree
	}
	t, _ := current.(*tableBTree)
	return t
}

func (r untypedTable) isChanged() bool { return r.draft != nil && r.draft.tree != nil }

// withWritableTree returns the same table with a B-tree that is safe to modify, because no reader shares it.
func (r untypedTable) withWritableTree() untypedTable {
	if r.isChanged() && r.draft.loops == 0 {
		return r
	}
	own := copyBTree(readableBTree(r))
	if r.draft == nil {
		return untypedTable{frozen: own}
	}
	r.draft.tree = own
	return r
}

func copyBTree(t *tableBTree) *tableBTree {
	if t == nil {
		return btree.NewMap[string, any](tableDegree)
	}
	head := *t // btree's Copy method writes to its receiver, which other goroutines read
	return head.Copy()
}

//go:noinline
func (r untypedTable) get(key string) (value any) {
	if t := readableBTree(r); t != nil {
		value, _ = t.Get(key)
	}
	return value
}

//go:noinline
func (r untypedTable) set(key string, value any) untypedTable {
	r = r.withWritableTree()
	readableBTree(r).Set(key, value)
	return r
}

//go:noinline
func (r untypedTable) delete(key string) untypedTable {
	if r.get(key) != nil {
		r = r.withWritableTree()
		readableBTree(r).Delete(key)
	}
	return r
}

//go:noinline
func (r untypedTable) len() int {
	if t := readableBTree(r); t != nil {
		return t.Len()
	}
	return 0
}

//go:noinline
func (r untypedTable) each(prefix string, yield func(string, any) bool) {
	t := readableBTree(r)
	if t == nil {
		return
	}
	if r.draft != nil {
		r.draft.loops++
		defer func() { r.draft.loops-- }()
	}
	t.Ascend(prefix, func(key string, value any) bool { return strings.HasPrefix(key, prefix) && yield(key, value) })
}
