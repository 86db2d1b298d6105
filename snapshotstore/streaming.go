package snapshotstore

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/paged"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	windowBytes   = 4 << 20 // plain, of the chunks of one request
	streamWorkers = 3
	keptWindows   = 2*streamWorkers + 1 // each worker reads one, and has the next on its way
	streamPause   = time.Second         // before a source is asked again
)

// Contents reads snapshots. A Store is one.
type Contents interface {
	RestoreState(ctx context.Context, root ID, dest string, opts RestoreOptions) (RestoreInfo, error)
	ExportPart(ctx context.Context, root ID, path string, w io.Writer) error
	ReadThrough(ctx context.Context, root ID, progress func(done int64)) error
}

// Streaming returns the contents of one snapshot that need not fit into the store, for one pass and until ctx ends. Only its lists and
// directories are fetched. The chunks pass through memory, each from the first source that has it.
//
// Every object must pass CheckKeys with keys. A read fails with a *SourceError if a source does, and else with ErrMissing.
func (s *Store) Streaming(ctx context.Context, root ID, sources []Source, keys ...[32]byte) (Contents, error) {
	check, err := s.keyCheck(keys)
	if err != nil {
		return nil, err
	}
	if err := s.Fetch(ctx, root, sources, FetchOptions{Outline: true, Patient: true}); err != nil {
		return nil, err
	}
	st := &stream{s: s, ctx: ctx, sources: sources, check: check, chunks: paged.NewMap(s.dir)}
	if err := st.divide(root); err != nil {
		return nil, err
	}
	view := &Store{dir: s.dir, opts: s.opts, disk: s.disk, keys: s.keys, log: s.log, packs: s.packs}
	view.opts.workers = min(s.opts.workers, streamWorkers)
	return view.readingWith(st.get), nil
}

type stream struct {
	s       *Store
	ctx     context.Context // of Streaming
	sources []Source
	check   func(id ID, stored []byte) error
	chunks  *paged.Map // those that the store lacks, each with the number of its window
	windows []*window

	mu       sync.Mutex // guards what follows, and load and passed of the windows
	loaded   []*window  // the one that was used last comes last
	returned *window    // the last one that was needed again after it had passed
}

// window is a run of chunks that are fetched together.
type window struct {
	first, count uint32 // in stream.chunks
	next         *window
	load         func() (map[ID][]byte, error) // nil while they are not in memory
	passed       bool
}

// divide puts the chunks that the store lacks into windows.
func (st *stream) divide(root ID) error {
	w, size := &window{}, uint64(0)
	st.windows = []*window{w}
	return st.s.eachChunk(st.ctx, root, func(_ string, l tree.Leaf) error {
		if st.s.packs.touch(l.ID) || st.chunks.Has(l.ID) {
			return nil
		}
		if size += l.Bytes; size > windowBytes || w.count == fetchBatch {
			w.next = &window{first: w.first + w.count}
			w, size = w.next, l.Bytes
			st.windows = append(st.windows, w)
		}
		st.chunks.Add(l.ID, paged.Value{uint64(len(st.windows) - 1)})
		w.count++
		return nil
	})
}

func (st *stream) get(id ID, in *tree.Scratch) ([]byte, error) {
	stored, plain, err := st.s.packs.read(id, in)
	if isAbsent(err) {
		var objects map[ID][]byte
		objects, err = st.loaderOf(id)()
		if stored = objects[id]; stored != nil {
			plain, err = st.s.VerifyObject(id, stored, in)
		} else if err == nil {
			err = &MissingError{id}
		}
	}
	if err != nil {
		return nil, err
	}
	return plain, st.check(id, stored)
}

// loaderOf returns what fetches an object, and begins with the window after it.
func (st *stream) loaderOf(id ID) func() (map[ID][]byte, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	var w *window
	if v, has := st.chunks.Get(id); has {
		w = st.windows[v[0]]
	}
	// A chunk that occurs again is not worth its whole window, unless its neighbour does too.
	if alone := w == nil || w.load == nil && w.passed && w != st.returned; alone {
		st.returned = w
		return func() (map[ID][]byte, error) { return st.fetch([]ID{id}) }
	}
	if w.next != nil && !w.next.passed {
		st.use(w.next)
	}
	st.use(w)
	return w.load
}

func (st *stream) use(w *window) {
	if w.load == nil {
		load := sync.OnceValues(func() (map[ID][]byte, error) { return st.fetchWindow(w) })
		w.load = load
		go func() { _, _ = load() }() // its readers get the error
	}
	st.loaded = append(slices.DeleteFunc(st.loaded, func(other *window) bool { return other == w }), w)
	if len(st.loaded) > keptWindows {
		st.loaded[0].load, st.loaded[0].passed = nil, true
		st.loaded = st.loaded[1:]
	}
}

func (st *stream) fetchWindow(w *window) (map[ID][]byte, error) {
	ids := make([]ID, w.count)
	for i := range w.count {
		ids[i] = st.chunks.ID(w.first + i)
	}
	if err := st.chunks.Err(); err != nil {
		return nil, err
	}
	return st.fetch(ids)
}

// fetch returns those objects that the sources have, and the failure of a source that may have the others.
func (st *stream) fetch(ids []ID) (objects map[ID][]byte, failed error) {
	objects = make(map[ID][]byte, len(ids))
	for try := 1; ; try++ {
		failed = nil
		for _, src := range st.sources {
			lacking := slices.DeleteFunc(slices.Clone(ids), func(id ID) bool { return objects[id] != nil })
			if err := st.ask(src, lacking, objects); err != nil {
				failed = &SourceError{src.String(), err}
			}
			if len(objects) == len(ids) {
				return objects, nil
			}
		}
		if failed == nil || try == fetchFailures || st.ctx.Err() != nil {
			return objects, failed
		}
		wait.For(st.ctx, streamPause)
	}
}

func (st *stream) ask(src Source, ids []ID, into map[ID][]byte) error {
	frames, err := src.Objects(st.ctx, ids)
	if err != nil {
		return err
	}
	defer frames.Close()
	defer context.AfterFunc(st.ctx, func() { frames.Close() })() // some streams do not end with ctx
	for f, err := range ReadFrames(frames) {
		switch {
		case err != nil:
			return err
		case !slices.Contains(ids, f.ID):
			return errLying
		case f.Stored != nil:
			into[f.ID] = bytes.Clone(f.Stored)
		}
	}
	return nil
}
