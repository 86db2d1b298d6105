package snapshotstore

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Outline is a snapshot of which the store has only the metadata (lists and directories), not the file data (chunks). Until Close, the store serves
// requests for those chunks by reading the original files.
type Outline struct {
	StateInfo

	s         *Store
	dir       *os.Root
	sealer    *sealer
	paths     *paged.Log
	locations *paged.Map // the chunkLocation of each chunk, by ID
	missed    sync.Map   // IDs of the chunks that their files no longer contained when requested
}

type chunkLocation struct {
	at, length uint64
	path       int64 // offset of the file's path in Outline.paths
}

const (
	chunkLocationLengthBits = 20 // bits for a chunk's length in an encoded chunkLocation; enough for any chunk
	outlinePathBufferBytes  = 1 << 20
)

func (p chunkLocation) encode() paged.Value {
	return paged.Value{p.at, uint64(p.path)<<chunkLocationLengthBits | p.length}
}

func decodeChunkLocation(v paged.Value) chunkLocation {
	return chunkLocation{at: v[0], length: v[1] & (1<<chunkLocationLengthBits - 1), path: int64(v[1] >> chunkLocationLengthBits)}
}

// PutOutline is like PutState, but stores only the snapshot's metadata, not its chunks. StateOptions.Key is required.
func (s *Store) PutOutline(ctx context.Context, dir string, opts StateOptions) (_ *Outline, err error) {
	o := &Outline{s: s, paths: paged.NewLog(s.dir, outlinePathBufferBytes), locations: paged.NewMap(s.dir)}
	if o.sealer, err = s.keys.sealer(opts.Key); err != nil || o.sealer == nil {
		return nil, errors.Join(ErrNoKey, err)
	}
	if o.StateInfo, err = s.putStateWithout(ctx, dir, opts, acceptEveryChunk); err != nil {
		return nil, err
	}
	var lastPath string
	var lastAt int64
	err = s.eachChunk(ctx, o.Root, func(path string, l tree.Leaf) error {
		if path != lastPath {
			lastPath = path
			lastAt = o.paths.Append([]byte(path))
		}
		o.locations.Add(l.ID, chunkLocation{at: l.At, length: l.Bytes, path: lastAt}.encode())
		return nil
	})
	if err != nil {
		return nil, err
	}
	if o.dir, err = directory.OpenRoot(dir, opts.HostPath); err != nil {
		return nil, err
	}
	s.lenders.Store(o, nil)
	return o, nil
}

func acceptEveryChunk(ID) bool { return true }

// Close stops serving chunks from the original files. The Outline can still be used as StateOptions.Over.
func (o *Outline) Close() {
	o.s.lenders.Delete(o)
	o.paths.Close()
	_ = o.dir.Close() // a close error does not matter, because the directory was only read
}

// readBufferedChunk reads a chunk from its original file, if the file still contains it. The hash is verified, so it does not matter what a service has since put
// at that path.
func (o *Outline) readBufferedChunk(id ID, in *tree.Scratch) (stored, plain []byte, ok bool) {
	v, ok := o.locations.Get(id)
	if !ok {
		return nil, nil, false
	}
	plain, err := o.readChunk(decodeChunkLocation(v), in)
	if err != nil || o.sealer.name.Name(plain) != id {
		o.missed.Store(id, nil)
		return nil, nil, false
	}
	return o.sealer.seal(nil, o.s.packs.codec.encode(nil, plain, KeyedNaming)), plain, true
}

func (o *Outline) readChunk(p chunkLocation, in *tree.Scratch) ([]byte, error) {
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

func (o *Outline) canServeChunk(id ID) bool {
	_, missed := o.missed.Load(id)
	return !missed && o.locations.Has(id)
}

// hasContentHereOrElsewhere is like hasContent, but also accepts chunks for which elsewhere returns true.
func (s *Store) hasContentHereOrElsewhere(ctx context.Context, e *tree.Entry, elsewhere func(ID) bool) bool {
	w := s.walk(e.Children(tree.Snapshot)...)
	w.elsewhere = elsewhere
	missing, err := w.next(ctx, 1)
	return err == nil && len(missing) == 0
}
