package snapshotstore

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Outline is a snapshot of which the store has only the lists and directories. Until Close it lends the chunks: whoever asks
// the store for one gets it from the files.
type Outline struct {
	StateInfo

	s      *Store
	dir    *os.Root
	by     *sealer
	paths  *paged.Log
	places *paged.Map // of the chunks: see place
	missed sync.Map   // the IDs that the files no longer had when they were asked for
}

// place is where in the files a chunk was seen.
type place struct {
	at, length uint64
	path       int64 // in Outline.paths
}

const (
	lengthBits = 20 // enough for a chunk
	pathMemory = 1 << 20
)

func (p place) value() paged.Value { return paged.Value{p.at, uint64(p.path)<<lengthBits | p.length} }

func placeOf(v paged.Value) place {
	return place{at: v[0], length: v[1] & (1<<lengthBits - 1), path: int64(v[1] >> lengthBits)}
}

// PutOutline is PutState without the chunks. It needs StateOptions.Key.
func (s *Store) PutOutline(ctx context.Context, dir string, opts StateOptions) (_ *Outline, err error) {
	o := &Outline{s: s, paths: paged.NewLog(s.dir, pathMemory), places: paged.NewMap(s.dir)}
	if o.by, err = s.keys.sealer(opts.Key); err != nil || o.by == nil {
		return nil, errors.Join(ErrNoKey, err)
	}
	if o.StateInfo, err = s.putStateWithout(ctx, dir, opts, everyChunk); err != nil {
		return nil, err
	}
	var lastPath string
	var lastAt int64
	err = s.eachChunk(ctx, o.Root, func(path string, l tree.Leaf) error {
		if path != lastPath {
			lastPath = path
			lastAt = o.paths.Append([]byte(path))
		}
		o.places.Add(l.ID, place{at: l.At, length: l.Bytes, path: lastAt}.value())
		return nil
	})
	if err != nil {
		return nil, err
	}
	if o.dir, err = os.OpenRoot(dir); err != nil {
		return nil, err
	}
	s.lenders.Store(o, nil)
	return o, nil
}

func everyChunk(ID) bool { return true }

// Close ends the lending. The Outline stays usable as StateOptions.Over.
func (o *Outline) Close() {
	o.s.lenders.Delete(o)
	o.paths.Close()
	_ = o.dir.Close() // nothing was written
}

// lend returns a chunk if its file still has it. The hash decides, so it does not matter what a service has put at that path.
func (o *Outline) lend(id ID, in *tree.Scratch) (stored, plain []byte, ok bool) {
	v, ok := o.places.Get(id)
	if !ok {
		return nil, nil, false
	}
	plain, err := o.read(placeOf(v), in)
	if err != nil || o.by.name.Name(plain) != id {
		o.missed.Store(id, nil)
		return nil, nil, false
	}
	return o.by.seal(nil, o.s.packs.codec.encode(nil, plain, KeyedNaming)), plain, true
}

func (o *Outline) read(p place, in *tree.Scratch) ([]byte, error) {
	path, err := o.paths.At(p.path)
	if err != nil {
		return nil, err
	}
	f, err := o.dir.OpenFile(string(path), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	plain := in.Take(int(p.length))
	_, err = f.ReadAt(plain, int64(p.at))
	return plain, err
}

func (o *Outline) covers(id ID) bool {
	_, missed := o.missed.Load(id)
	return !missed && o.places.Has(id)
}

// hasContentOr is hasContent for a file whose chunks may be elsewhere.
func (s *Store) hasContentOr(ctx context.Context, e *tree.Entry, elsewhere func(ID) bool) bool {
	w := s.walk(e.Children(tree.Snapshot)...)
	w.elsewhere = elsewhere
	missing, err := w.next(ctx, 1)
	return err == nil && len(missing) == 0
}
