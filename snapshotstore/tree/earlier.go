package tree

import "iter"

// previousFileVersion iterates over the chunks of an earlier version of a file. A chunk's end depends only on its own bytes, so bytes that have an
// earlier chunk's hash need no boundary search, which is slower than hashing and cannot run in parallel.
type previousFileVersion struct {
	pull func() (Leaf, error, bool)
	stop func()
	has  func(ID) bool
	head Leaf // the next chunk or hole; its Bytes is 0 after the last
}

// Resembles supplies the chunks of an earlier version of the file, and must be called before the first Add. That saves time and does not change the
// result. An unchanged chunk is not emitted again if has reports it as stored.
func (f *FileWriter) Resembles(leaves iter.Seq2[Leaf, error], has func(ID) bool) {
	f.earlier = &previousFileVersion{has: has}
	f.earlier.pull, f.earlier.stop = iter.Pull2(leaves)
	f.earlier.nextChunk()
}

func (e *previousFileVersion) nextChunk() Leaf {
	was := e.head
	e.head, _, _ = e.pull() // after an error, the rest of the file is chunked normally
	return was
}

// hasChunkAt reports whether a chunk or hole of the earlier version begins at the offset. Successive calls must use ascending offsets.
func (e *previousFileVersion) hasChunkAt(at uint64) bool {
	if e == nil {
		return false
	}
	for e.head.Bytes > 0 && e.head.At < at {
		e.nextChunk()
	}
	return e.head.Bytes > 0 && e.head.At == at
}

// unchangedChunks returns, by offset, the earlier chunks that data still contains. data must begin at the offset of the next earlier chunk.
func (e *previousFileVersion) unchangedChunks(w *Writer, data []byte) map[uint64]Ref {
	start := e.head.At
	var chunks []Leaf
	for e.head.Bytes > 0 && e.head.At-start+e.head.Bytes <= uint64(len(data)) {
		l := e.nextChunk()
		cutByContent := !l.ID.IsZero() && !e.head.ID.IsZero() // the chunk's end was not forced by a hole or the end of the file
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
