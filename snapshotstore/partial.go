package snapshotstore

import (
	"context"
	"io"

	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Partial reads single paths of snapshots that need not be in the store, and fetches only what those paths need. Lists and directories are stored as
// they are read, and chunks pass through memory.
type Partial struct {
	stream *snapshotStream
	view   *Store
}

// Partial returns a reader that is valid for one pass, and until ctx ends. Its keys and its errors are those of Streaming.
func (s *Store) Partial(ctx context.Context, sources []Source, keys ...[32]byte) (*Partial, error) {
	st, err := s.newStream(ctx, sources, keys)
	if err != nil {
		return nil, err
	}
	return &Partial{st, st.view()}, nil
}

// Export writes a path as a tar archive: see archive.ExportPart.
func (p *Partial) Export(ctx context.Context, root ID, path string, w io.Writer) error {
	top, err := p.view.trees.Root(root, tree.Snapshot)
	if err != nil {
		return err
	}
	way, err := p.view.trees.Along(ctx, top, path)
	if err != nil {
		return err
	}
	if _, err := p.Expect(ctx, way[len(way)-1]); err != nil {
		return err
	}
	return archive.ExportPart(ctx, p.view.trees, root, path, w)
}

// OpenPart plans the restore of a path: see directory.Writer.OpenPart.
func (p *Partial) OpenPart(ctx context.Context, root ID, dest, path string, opts directory.PartOptions) (*directory.Part, error) {
	return p.view.dirs.OpenPart(ctx, root, dest, path, opts)
}

// Expect announces that an entry will be read after those announced before, so that its chunks are fetched in batches. Call it before any of them
// is read. It returns the size of the entry's files without their holes.
func (p *Partial) Expect(ctx context.Context, e *tree.Entry) (bytes uint64, err error) {
	err = p.view.eachChunkOf(ctx, e, func(path string, l tree.Leaf) error {
		bytes += l.Bytes
		return p.stream.expect(path, l)
	})
	return bytes, err
}
