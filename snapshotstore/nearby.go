package snapshotstore

import (
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// nearby chooses the bases for deltas while a tree is fetched: the objects at the same position in an older tree. It
// descends both trees together, and compares an object's children with the children of its bases. A wrong guess only
// makes the transfer larger.
type nearby struct {
	s *Store
	// bases maps each object that was found but not yet visited to its bases. It is no larger than the walker's stack.
	bases map[ID][]ID
}

// latest remembers the last root of each state that has a name, as long as the store is open.
type latest struct {
	mu    sync.Mutex
	roots map[string]ID // at most maxLatest
}

const maxLatest = 4096

func (l *latest) of(name string) []ID {
	l.mu.Lock()
	defer l.mu.Unlock()
	if root, ok := l.roots[name]; ok {
		return []ID{root}
	}
	return nil
}

func (l *latest) set(name string, root ID) {
	if name == "" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.roots == nil {
		l.roots = map[string]ID{}
	}
	for other := range l.roots { // evict any entry: that only makes a later transfer larger
		if len(l.roots) < maxLatest {
			break
		}
		delete(l.roots, other)
	}
	l.roots[name] = root
}

func newNearby(s *Store, root ID, older []ID) *nearby {
	n := &nearby{s, map[ID][]ID{}}
	for _, id := range older {
		if id != root && s.packs.touch(id) {
			n.bases[root] = []ID{id}
			break
		}
	}
	return n
}

// forget drops the bases of an object that the store already has.
func (b *nearby) forget(id ID) {
	if b != nil {
		delete(b.bases, id)
	}
}

// visit records bases for the children of an object.
func (b *nearby) visit(id ID, n *tree.Object) {
	if b == nil {
		return
	}
	olds, lower := b.olds(id, n)
	switch {
	case len(olds) > 0 && n.Root != nil:
		b.note([]tree.Ref{n.Root.Dir}, []tree.Ref{olds[0].Root.Dir}, ofTrees)
	case len(olds) > 0 && n.Level == 0:
		b.entries(n, olds)
	case len(olds) > 0:
		var refs []tree.Ref
		for _, o := range olds {
			refs = append(refs, o.Refs...)
		}
		how := ofTrees
		if n.Kind == tree.List {
			how = ofFiles(n.Level - 1)
		}
		b.note(n.Refs, refs, how)
	}
	b.noteLower(n.Refs, lower)
}

// maxOlds bounds how many objects of the older tree are read for one of the new tree.
const maxOlds = 4 * maxBases

// olds reads the bases of an object and removes them from b.bases.
//
// The number of levels of a list or directory depends on its content. If the older one has more levels, olds descends
// to the matching level. If it has fewer, olds returns it in lower, as a base for the children.
func (b *nearby) olds(id ID, n *tree.Object) (olds []*tree.Object, lower []ID) {
	bases := b.bases[id]
	delete(b.bases, id)
	for i := 0; i < len(bases) && i < maxOlds; i++ {
		o := b.read(bases[i])
		switch {
		case o == nil || o.Kind != n.Kind || o.Version != n.Version:
		case o.Level > n.Level:
			bases = append(slices.Clip(bases), idsOfRefs(o.Refs)...)
		case o.Level < n.Level:
			lower = append(lower, bases[i])
		default:
			olds = append(olds, o)
		}
	}
	return olds, lower
}

// read returns a list or directory that is here, or nil.
func (b *nearby) read(id ID) *tree.Object {
	plain, err := b.s.Get(id)
	if err != nil {
		return nil
	}
	n, err := tree.Decode(plain)
	if err != nil {
		return nil
	}
	return n
}

func idsOfRefs(refs []tree.Ref) []ID {
	var ids []ID
	for _, r := range refs {
		if !r.ID.IsZero() {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// noteLower adds bases of a lower level to the bases of all refs.
func (b *nearby) noteLower(refs []tree.Ref, lower []ID) {
	if len(lower) == 0 {
		return
	}
	for _, id := range idsOfRefs(refs) {
		all := append(slices.Clip(b.bases[id]), lower...)
		b.bases[id] = all[:min(len(all), maxBases)]
	}
}

// entries notes bases for directories and files that have the same name.
func (b *nearby) entries(n *tree.Object, olds []*tree.Object) {
	had := map[string]*tree.Entry{}
	for _, o := range olds {
		for i := range o.Entries {
			had[o.Entries[i].Name] = &o.Entries[i]
		}
	}
	for i := range n.Entries {
		e := &n.Entries[i]
		switch o := had[e.Name]; {
		case o == nil || o.Kind != e.Kind:
		case e.Kind == tree.Dir:
			b.note([]tree.Ref{e.Dir}, []tree.Ref{o.Dir}, ofTrees)
		case e.Kind == tree.File:
			b.file(e, o)
		}
	}
}

// file notes bases for the content of a file. If the older file has fewer levels, its chunks are of no use to the lists
// of the new one.
func (b *nearby) file(e, o *tree.Entry) {
	refs, level := o.Refs, o.Level
	for ; level > e.Level; level-- {
		var below []tree.Ref
		for _, r := range refs[:min(len(refs), maxOlds)] {
			if n := b.read(r.ID); n != nil && n.Kind == tree.List && n.Level == level {
				below = append(below, n.Refs...)
			}
		}
		refs = below
	}
	switch {
	case level == e.Level:
		b.note(e.Refs, refs, ofFiles(level))
	case level > 0:
		b.noteLower(e.Refs, idsOfRefs(refs))
	}
}

// places defines how positions in two sequences of references are compared.
type places struct {
	weight func(tree.Ref) uint64 // the length of a reference's position
	slack  int                   // neighbours to take as well
	most   int                   // bases that one way of counting may give
}

// ofTrees is for directories. They get more bases than chunks, because they are small, and a child without a match gets
// no bases at all.
var ofTrees = places{func(r tree.Ref) uint64 { return r.Entries + 1 }, 1, maxBases / 2}

// ofFiles is for lists of a level, or for chunks if it is 0.
func ofFiles(level int) places {
	weight := func(r tree.Ref) uint64 { return r.Bytes }
	if level > 0 {
		return places{weight, 1, maxBases / 2}
	}
	return places{weight, 0, maxBases / 4}
}

// note keeps the bases that align finds.
func (b *nearby) note(refs, old []tree.Ref, how places) {
	align(refs, old, how, func(i int, bases []ID) {
		if id := refs[i].ID; !id.IsZero() && len(bases) > 0 {
			b.bases[id] = bases
		}
	})
}

// align compares two sequences of references. For each of refs that is not in old, it calls found with the objects of
// old that have the same place.
//
// A reference that is in both, and only once in old, is an anchor. Places between two anchors are counted from the one
// before, from the one after, and in proportion.
func align(refs, old []tree.Ref, how places, found func(i int, bases []ID)) {
	if len(old) == 0 {
		return
	}
	at := positions(old)
	anchor := func(i int) (int, bool) {
		p, ok := at[refs[i].ID]
		return p, ok && p >= 0
	}
	ends := sums(old, how.weight)
	for i := 0; i < len(refs); i++ {
		if _, ok := anchor(i); ok {
			continue
		}
		run := span{old: old, ends: ends, places: how, hi: len(old)}
		if i > 0 {
			run.lo, _ = anchor(i - 1)
			run.lo++
			run.after = true
		}
		j := i + 1
		for ; j < len(refs); j++ {
			if p, ok := anchor(j); ok {
				run.hi, run.before = p, true
				break
			}
		}
		run.bases(sums(refs[i:j], how.weight), func(k int, bases []ID) { found(i+k, bases) })
		i = j
	}
}

// positions returns the position of each reference, or -1 for a hole and for one that occurs more than once.
func positions(old []tree.Ref) map[ID]int {
	at := make(map[ID]int, len(old))
	for i, r := range old {
		if _, again := at[r.ID]; again || r.ID.IsZero() {
			i = -1
		}
		at[r.ID] = i
	}
	return at
}

// sums returns where the place of each reference begins, and where the last one ends.
func sums(refs []tree.Ref, weight func(tree.Ref) uint64) []uint64 {
	out := make([]uint64, len(refs)+1)
	for i, r := range refs {
		out[i+1] = out[i] + weight(r)
	}
	return out
}

// span is old[lo:hi], which a run of new references has replaced. If references have moved, hi may be less than lo.
// Then only the two ends are known, and nothing is between them.
type span struct {
	old           []tree.Ref
	ends          []uint64
	lo, hi        int
	after, before bool // there is an anchor before lo, and at hi
	places
}

// bases calls found for each reference of a run. at is where their places begin, and where the last one ends.
func (s span) bases(at []uint64, found func(int, []ID)) {
	total := at[len(at)-1]
	front, back := s, s
	if s.lo > s.hi {
		front.hi, back.lo = len(s.old), 0
	}
	lo, hi := s.ends[s.lo], s.ends[s.hi]
	for k, a := range at[:len(at)-1] {
		b := at[k+1]
		var near []int
		if s.after == s.before && s.lo < s.hi {
			scale := float64(hi-lo) / float64(total)
			near = s.cover(near, lo+uint64(float64(a)*scale), lo+uint64(float64(b)*scale))
		}
		if s.after || !s.before {
			near = front.cover(near, lo+a, lo+b)
		}
		if s.before || !s.after {
			near = back.cover(near, hi-min(hi, total-a), hi-min(hi, total-b))
		}
		found(k, s.ids(near))
	}
}

// cover adds the positions whose places lie between from and to.
func (s span) cover(near []int, from, to uint64) []int {
	most := min(len(near)+s.most, maxBases)
	first, _ := slices.BinarySearch(s.ends, from+1)
	last, _ := slices.BinarySearch(s.ends, to)
	for i := max(first-1-s.slack, s.lo); i < min(last+s.slack, s.hi) && len(near) < most; i++ {
		if !slices.Contains(near, i) {
			near = append(near, i)
		}
	}
	return near
}

// ids returns the IDs at some positions, in order: what they lead to will be compared as one sequence.
func (s span) ids(near []int) []ID {
	slices.Sort(near)
	var ids []ID
	for _, i := range near {
		if id := s.old[i].ID; !id.IsZero() && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}
