package tree

import "iter"

// earlier goes through the chunks of an earlier version of a file. Where a chunk ends depends only on its own bytes. So
// bytes that have an earlier chunk's hash need no search for their end, which is slower than hashing, and serial.
type earlier struct {
	pull func() (Leaf, error, bool)
	stop func()
	has  func(ID) bool
	head Leaf // the next chunk or hole; of no bytes after the last
}

// Resembles names the leaves of an earlier version of the file, before the first Add. That saves time and does not change
// the result. A chunk that is still in its place is not emitted, if has says that it is stored.
func (f *FileWriter) Resembles(leaves iter.Seq2[Leaf, error], has func(ID) bool) {
	f.earlier = &earlier{has: has}
	f.earlier.pull, f.earlier.stop = iter.Pull2(leaves)
	f.earlier.next()
}

func (e *earlier) next() Leaf {
	was := e.head
	e.head, _, _ = e.pull() // after an error the rest of the file is searched
	return was
}

// beginsAt reports whether a leaf begins at an offset. Offsets must ascend.
func (e *earlier) beginsAt(at uint64) bool {
	if e == nil {
		return false
	}
	for e.head.Bytes > 0 && e.head.At < at {
		e.next()
	}
	return e.head.Bytes > 0 && e.head.At == at
}

// unchanged returns, by offset, the earlier chunks that data still has. data begins where the next leaf does.
func (e *earlier) unchanged(w *Writer, data []byte) map[uint64]Ref {
	start := e.head.At
	var chunks []Leaf
	for e.head.Bytes > 0 && e.head.At-start+e.head.Bytes <= uint64(len(data)) {
		l := e.next()
		cutByContent := !l.ID.IsZero() && !e.head.ID.IsZero() // not by a hole or the file's end
		if cutByContent {
			chunks = append(chunks, l)
		}
	}
	same := make([]bool, len(chunks))
	w.Workers.share(len(chunks), func(i int) {
		l := chunks[i]
		same[i] = w.key.Name(data[l.At-start:][:l.Bytes]) == l.ID && e.has(l.ID)
	})
	found := make(map[uint64]Ref, len(chunks))
	for i, l := range chunks {
		if same[i] {
			found[l.At] = l.Ref
		}
	}
	return found
}
