package snapshotstore

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	fetchWindowBytes        = 4 << 20 // uncompressed size of the chunks in one request
	streamingFetchWorkers   = 3
	maxChunkWindowsInMemory = 2*streamingFetchWorkers + 1 // each worker reads one window (a run of chunks fetched in one request) while the next is being fetched
	sourceRetryDelay        = time.Second                 // pause before a failed source of chunks is asked again
)

// Contents reads the contents of snapshots. Store implements it.
type Contents interface {
	RestoreState(ctx context.Context, root ID, dest string, opts RestoreOptions) (RestoreInfo, error)
	ExportPart(ctx context.Context, root ID, path string, w io.Writer) error
	ReadThrough(ctx context.Context, root ID, progress func(done int64)) error
}

// Streaming returns a reader for one snapshot that need not fit into the store. It is valid for one pass, and until ctx ends. Only the snapshot's
// lists and directories are stored. Chunks pass through memory, each from the first source that has it.
//
// Every object must pass CheckKeys with keys. A read fails with a *SourceError if a source fails, and otherwise with ErrMissing.
func (s *Store) Streaming(ctx context.Context, root ID, sources []Source, keys ...[32]byte) (Contents, error) {
	st, err := s.newStream(ctx, sources, keys)
	if err != nil {
		return nil, err
	}
	if err := s.Fetch(ctx, root, sources, FetchOptions{Outline: true, Patient: true}); err != nil {
		return nil, err
	}
	if err := s.eachChunk(ctx, root, st.expect); err != nil {
		return nil, err
	}
	return st.view(), nil
}

func (s *Store) newStream(ctx context.Context, sources []Source, keys [][32]byte) (*snapshotStream, error) {
	check, err := s.keyCheck(keys)
	return &snapshotStream{s: s, ctx: ctx, sources: sources, check: check, chunks: paged.NewMap(s.dir), windows: []*chunkWindow{{}}}, err
}

// view returns a store that reads through the stream.
func (st *snapshotStream) view() *Store {
	s := st.s
	view := &Store{dir: s.dir, opts: s.opts, disk: s.disk, keys: s.keys, log: s.log, packs: s.packs}
	view.opts.workers = min(s.opts.workers, streamingFetchWorkers)
	return view.readingWith(st.getObject)
}

type snapshotStream struct {
	s       *Store
	ctx     context.Context // the context passed to Streaming
	sources []Source
	check   func(id ID, stored []byte) error
	chunks  *paged.Map // the chunks that the store lacks, each with the index of its window
	windows []*chunkWindow

	mu       sync.Mutex     // guards the fields below, and the load and passed fields of the windows
	loaded   []*chunkWindow // windows in memory, least recently used first
	returned *chunkWindow   // the last window that was needed again after it had been evicted
}

// chunkWindow is a run of consecutive chunks that are fetched in one request.
type chunkWindow struct {
	first, count uint32 // range of indexes in snapshotStream.chunks
	bytes        uint64
	next         *chunkWindow
	load         func() (map[ID][]byte, error) // nil while the window's chunks are not in memory
	passed       bool
}

// expect adds a chunk to the last window, or to a new one.
func (st *snapshotStream) expect(_ string, l tree.Leaf) error {
	if st.s.packs.touch(l.ID) || st.chunks.Has(l.ID) {
		return nil
	}
	w := st.windows[len(st.windows)-1]
	if w.bytes+l.Bytes > fetchWindowBytes || w.count == fetchBatch {
		w.next = &chunkWindow{first: w.first + w.count}
		w = w.next
		st.windows = append(st.windows, w)
	}
	st.chunks.Add(l.ID, paged.Value{uint64(len(st.windows) - 1)})
	w.count, w.bytes = w.count+1, w.bytes+l.Bytes
	return nil
}

func (st *snapshotStream) getObject(id ID, in *tree.Scratch) ([]byte, error) {
	stored, plain, err := st.s.packs.read(id, in)
	if isAbsent(err) {
		var objects map[ID][]byte
		objects, err = st.objectLoaderFor(id)()
		if stored = objects[id]; stored != nil {
			plain, err = st.s.VerifyObject(id, stored, in)
		} else if err == nil {
			err = &MissingError{id}
		}
		if isChunk := in != nil; err == nil && !isChunk && st.check(id, stored) == nil { // lists and directories are read several times
			_, err = st.s.packs.append(id, stored)
		}
	}
	if err != nil {
		return nil, err
	}
	return plain, st.check(id, stored)
}

// objectLoaderFor returns a function that fetches an object, and starts prefetching the next window.
func (st *snapshotStream) objectLoaderFor(id ID) func() (map[ID][]byte, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	var w *chunkWindow
	if v, has := st.chunks.Get(id); has {
		w = st.windows[v[0]]
	}
	// Fetch a repeated chunk alone rather than reloading its whole window, unless the previous repeated chunk was in the same window.
	if alone := w == nil || w.load == nil && w.passed && w != st.returned; alone {
		st.returned = w
		return func() (map[ID][]byte, error) { return st.fetchObjects([]ID{id}) }
	}
	if w.next != nil && !w.next.passed {
		st.keepWindowLoaded(w.next)
	}
	st.keepWindowLoaded(w)
	return w.load
}

func (st *snapshotStream) keepWindowLoaded(w *chunkWindow) {
	if w.load == nil {
		load := sync.OnceValues(func() (map[ID][]byte, error) { return st.fetchWindow(w) })
		w.load = load
		go func() { _, _ = load() }() // prefetch; the window's readers receive any error
	}
	st.loaded = append(slices.DeleteFunc(st.loaded, func(other *chunkWindow) bool { return other == w }), w)
	if len(st.loaded) > maxChunkWindowsInMemory {
		st.loaded[0].load, st.loaded[0].passed = nil, true
		st.loaded = st.loaded[1:]
	}
}

func (st *snapshotStream) fetchWindow(w *chunkWindow) (map[ID][]byte, error) {
	ids := make([]ID, w.count)
	for i := range w.count {
		ids[i] = st.chunks.ID(w.first + i)
	}
	if err := st.chunks.Err(); err != nil {
		return nil, err
	}
	return st.fetchObjects(ids)
}

// fetchObjects returns the requested objects that the sources have, and the error of a failed source that may have the others.
func (st *snapshotStream) fetchObjects(ids []ID) (objects map[ID][]byte, failed error) {
	objects = make(map[ID][]byte, len(ids))
	for try := 1; ; try++ {
		failed = nil
		for _, src := range st.sources {
			lacking := slices.DeleteFunc(slices.Clone(ids), func(id ID) bool { return objects[id] != nil })
			if err := st.fetchFromSource(src, lacking, objects); err != nil {
				failed = &SourceError{src.String(), err}
			}
			if len(objects) == len(ids) {
				return objects, nil
			}
		}
		if failed == nil || try == fetchFailures || st.ctx.Err() != nil {
			return objects, failed
		}
		wait.For(st.ctx, sourceRetryDelay)
	}
}

func (st *snapshotStream) fetchFromSource(src Source, ids []ID, into map[ID][]byte) error {
	frames, err := src.Objects(st.ctx, ids)
	if err != nil {
		return err
	}
	defer frames.Close()
	defer context.AfterFunc(st.ctx, func() { frames.Close() })() // close the stream when ctx ends, because not every source does that itself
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
