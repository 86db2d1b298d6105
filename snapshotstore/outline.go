package snapshotstore

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Outline is a snapshot of which the store has only the lists and directories. Until Close it lends the chunks: whoever asks
// the store for one gets it from the files.
type Outline struct {
	StateInfo

	s      *Store
	dir    *os.Root
	by     *sealer
	paths  []string
	places map[ID]place
	missed sync.Map // the IDs that the files no longer had when they were asked for
}

// place is where in the files a chunk was seen.
type place struct {
	at           uint64
	path, length uint32
}

// PutOutline is PutState without the chunks. It needs StateOptions.Key.
func (s *Store) PutOutline(ctx context.Context, dir string, opts StateOptions) (_ *Outline, err error) {
	o := &Outline{s: s, places: map[ID]place{}}
	if o.by, err = s.keys.sealer(opts.Key); err != nil || o.by == nil {
		return nil, errors.Join(ErrNoKey, err)
	}
	if o.StateInfo, err = s.putStateWithout(ctx, dir, opts, everyChunk); err != nil {
		return nil, err
	}
	err = s.eachChunk(ctx, o.Root, func(path string, l tree.Leaf) error {
		if len(o.paths) == 0 || o.paths[len(o.paths)-1] != path {
			o.paths = append(o.paths, path)
		}
		o.places[l.ID] = place{at: l.At, path: uint32(len(o.paths) - 1), length: uint32(l.Bytes)}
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
	_ = o.dir.Close() // nothing was written
}

// lend returns a chunk if its file still has it. The hash decides, so it does not matter what a service has put at that path.
func (o *Outline) lend(id ID, in *tree.Scratch) (stored, plain []byte, ok bool) {
	p, ok := o.places[id]
	if !ok {
		return nil, nil, false
	}
	plain = in.Take(int(p.length))
	f, err := o.dir.OpenFile(o.paths[p.path], os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err == nil {
		_, err = f.ReadAt(plain, int64(p.at))
		_ = f.Close()
	}
	if err != nil || o.by.name.Name(plain) != id {
		o.missed.Store(id, nil)
		return nil, nil, false
	}
	return o.by.seal(nil, o.s.packs.codec.encode(nil, plain, KeyedNaming)), plain, true
}

func (o *Outline) covers(id ID) bool {
	_, had := o.places[id]
	_, missed := o.missed.Load(id)
	return had && !missed
}

// hasContentOr is hasContent for a file whose chunks may be elsewhere.
func (s *Store) hasContentOr(ctx context.Context, e *tree.Entry, elsewhere func(ID) bool) bool {
	w := s.walk(e.Children(tree.Snapshot)...)
	w.elsewhere = elsewhere
	missing, err := w.next(ctx, 1)
	return err == nil && len(missing) == 0
}
