package tree

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/zeebo/blake3"
)

// Emit names one object and stores it. It is called from several goroutines at once; plain is valid during the call
// only.
type Emit func(plain []byte) (ID, error)

// Writer makes the objects of one tree.
type Writer struct {
	version Version
	key     *Key // of a snapshot
	Emit    Emit
	Workers Workers
	// EmitChunk, unless it is nil, takes the chunks of files in place of Emit.
	EmitChunk Emit
}

// NewPackage returns a Writer for a package.
func NewPackage(workers int, emit Emit) *Writer {
	return &Writer{version: Package, Emit: emit, Workers: make(Workers, workers)}
}

// NewSnapshot returns a Writer for a snapshot. emit must name objects with the same key.
func NewSnapshot(workers int, key *Key, emit Emit) *Writer {
	return &Writer{version: Snapshot, key: key, Emit: emit, Workers: make(Workers, workers)}
}

// Version returns the version of the objects that the Writer makes.
func (w *Writer) Version() Version { return w.version }

// Root returns the root object of a snapshot. top is its root directory; content is what DirWriter.Finish returned for
// it.
func (w *Writer) Root(top *Entry, content ID) *SnapshotRoot {
	named := appendContent(nil, &Entry{Kind: Dir, Mode: top.Mode, Meta: top.Meta}, content)
	return &SnapshotRoot{Content: w.key.Name(named), Mode: top.Mode, Meta: top.Meta, Dir: top.Dir}
}

// emitAll names and stores chunks, with the help of all workers that are idle.
func (w *Writer) emitAll(pieces [][]byte) ([]ID, error) {
	ids, errs := make([]ID, len(pieces)), make([]error, len(pieces))
	emit := w.EmitChunk
	if emit == nil {
		emit = w.Emit
	}
	w.Workers.share(len(pieces), func(i int) { ids[i], errs[i] = emit(pieces[i]) })
	return ids, cmp.Or(errs...) // one full disk fails them all
}

// Workers bound how many goroutines work at the same time: each holds a token.
type Workers chan struct{}

// Go waits for an idle worker and lets it run f.
func (w Workers) Go(wg *sync.WaitGroup, f func()) {
	w <- struct{}{}
	wg.Go(func() {
		defer w.release()
		f()
	})
}

// TryGo lets an idle worker run f. It reports whether there was one.
func (w Workers) TryGo(wg *sync.WaitGroup, f func()) bool {
	select {
	case w <- struct{}{}:
	default:
		return false
	}
	wg.Go(func() {
		defer w.release()
		f()
	})
	return true
}

// Do runs f in the caller's goroutine, as one of the workers.
func (w Workers) Do(f func()) {
	w <- struct{}{}
	defer w.release()
	f()
}

// share does n tasks in the caller's goroutine, with the help of all workers that are idle.
func (w Workers) share(n int, task func(i int)) {
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
			task(i)
		}
	}
	var helpers sync.WaitGroup
	for range min(n-1, cap(w)) {
		if !w.TryGo(&helpers, work) {
			break
		}
	}
	work()
	helpers.Wait()
}

func (w Workers) release() { <-w }

// Lists and directories are split after a ref or entry whose hash ends with eight zero bits, so after about 256. A
// change in the middle alters the parts around it and no others. All of this is part of the format.
const (
	splitMask = 255
	maxRefs   = 1024     // refs in a part at most
	maxPart   = 64 << 10 // bytes of entries after which a part ends in any case
)

// refWriter puts refs into objects of rising level. It needs memory for one part of each level, however many refs there
// are.
type refWriter struct {
	w      *Writer
	kind   ObjectKind
	levels [][]Ref // levels[i]: refs that wait to be put into an object of level i+1
}

func (b *refWriter) add(i int, r Ref) error {
	if i == len(b.levels) {
		b.levels = append(b.levels, nil)
	}
	b.levels[i] = append(b.levels[i], r)
	splits := int(r.ID[0])&splitMask == 0 && !r.ID.IsZero() && r.Totals != Totals{} // an empty directory has no parts
	if splits || len(b.levels[i]) == maxRefs {
		return b.close(i)
	}
	return nil
}

// close makes one object of the refs that wait at i, and adds a ref to it to the level above.
func (b *refWriter) close(i int) error {
	plain := appendHeader(nil, b.kind, b.w.version, i+1)
	var up Ref
	for _, r := range b.levels[i] {
		plain = appendRef(plain, b.kind, r)
		up.Totals, _ = up.Totals.add(r.Totals) // Limits end the scan long before it overflows
	}
	id, err := b.w.Emit(plain)
	if err != nil {
		return err
	}
	up.ID = id
	b.levels[i] = b.levels[i][:0]
	return b.add(i+1, up)
}

// finish closes objects until at most keep refs remain, all of one level. It returns these and their level.
func (b *refWriter) finish(keep int) ([]Ref, int, error) {
	for i := 0; i < len(b.levels); i++ {
		if i == len(b.levels)-1 && len(b.levels[i]) <= keep {
			return b.levels[i], i, nil
		}
		if len(b.levels[i]) > 0 {
			if err := b.close(i); err != nil {
				return nil, 0, err
			}
		}
	}
	return nil, 0, nil
}

// DirWriter makes the objects of one directory.
type DirWriter struct {
	refs    refWriter
	part    []byte // entries that wait to be put into an object
	totals  Totals // of the part
	content *blake3.Hasher
	buf     []byte
}

// Dir returns a DirWriter.
func (w *Writer) Dir() *DirWriter {
	d := &DirWriter{refs: refWriter{w: w, kind: Directory}}
	if w.version == Snapshot {
		d.content = w.key.hasher()
	}
	return d
}

// Add appends an entry; names must come in ascending order. For a directory, content is the content hash from its
// DirWriter's Finish.
func (d *DirWriter) Add(e *Entry, content ID) error {
	if d.content != nil {
		d.buf = appendContent(d.buf[:0], e, content)
		d.content.Write(d.buf)
	}
	if d.part == nil {
		d.part = appendHeader(nil, Directory, d.refs.w.version, 0)
	}
	d.part = AppendEntry(d.part, d.refs.w.version, e)
	d.totals, _ = d.totals.add(e.Totals())
	if nameHash(e.Name)&splitMask == 0 || len(d.part) >= maxPart {
		return d.close()
	}
	return nil
}

func (d *DirWriter) close() error {
	id, err := d.refs.w.Emit(d.part)
	if err != nil {
		return err
	}
	part := Ref{id, d.totals}
	d.part, d.totals = nil, Totals{}
	return d.refs.add(0, part)
}

// Finish returns the ref to the directory and, in a snapshot, its content hash, which ignores times.
func (d *DirWriter) Finish() (dir Ref, content ID, err error) {
	if d.part == nil && len(d.refs.levels) == 0 {
		d.part = appendHeader(nil, Directory, d.refs.w.version, 0) // an empty directory
	}
	if d.part != nil {
		if err := d.close(); err != nil {
			return Ref{}, ID{}, err
		}
	}
	if d.content != nil {
		d.content.Sum(content[:0])
		d.refs.w.key.pool.Put(d.content)
		d.content = nil
	}
	top, _, err := d.refs.finish(1)
	if err != nil {
		return Ref{}, ID{}, err
	}
	return top[0], content, nil
}

// nameHash is FNV-1a with a last mix: it is cheap, and its low bits are evenly spread.
func nameHash(name string) uint64 {
	h := uint64(14695981039346656037)
	for i := 0; i < len(name); i++ {
		h = (h ^ uint64(name[i])) * 1099511628211
	}
	h ^= h >> 32
	return h * 0x9e3779b97f4a7c15 >> 32
}
