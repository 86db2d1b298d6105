// Package archive converts between snapshots and tar archives.
package archive

import (
	"archive/tar"
	"bufio"
	"context"
	"io"

	"github.com/isonomia-mesh/isonomia/internal/xattr"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Export writes a snapshot as a tar archive in the PAX format, which any tar reads. Owners are numbers, extended
// attributes and ACLs are the records of GNU tar, and holes become zeros.
func Export(ctx context.Context, trees *tree.Reader, root tree.ID, w io.Writer) error {
	return ExportPart(ctx, trees, root, "", w)
}

// ExportPart is Export for one file or directory, with the directories above it; "" is all. No symlink is followed. If there
// is no such path, it writes nothing and returns tree.ErrNoPath.
func ExportPart(ctx context.Context, trees *tree.Reader, root tree.ID, path string, w io.Writer) error {
	top, err := trees.Root(root, tree.Snapshot)
	if err != nil {
		return err
	}
	buf := bufio.NewWriterSize(w, 256<<10)
	x := &exporter{trees: trees, ctx: ctx, w: tar.NewWriter(buf)}
	if err := x.exportSubtree(top, path); err != nil {
		return err
	}
	if err := x.w.Close(); err != nil {
		return err
	}
	return buf.Flush()
}

type exporter struct {
	trees *tree.Reader
	ctx   context.Context // of the one call of Export
	w     *tar.Writer
}

func (x *exporter) entry(path string, e *tree.Entry) error {
	h := &tar.Header{Format: tar.FormatPAX, Name: path, Mode: int64(e.Mode), Uid: int(e.UID), Gid: int(e.GID),
		ModTime: e.Time.AsTime()}
	attributesOf(e).AddTo(h)
	switch e.Kind {
	case tree.Dir:
		h.Typeflag, h.Name = tar.TypeDir, path+"/"
	case tree.File:
		h.Typeflag, h.Size = tar.TypeReg, int64(e.Size)
	case tree.Symlink:
		h.Typeflag, h.Linkname = tar.TypeSymlink, e.Target
	case tree.HardLink:
		h.Typeflag, h.Linkname = tar.TypeLink, e.Target
	case tree.Fifo:
		h.Typeflag = tar.TypeFifo
	}
	if err := x.w.WriteHeader(h); err != nil {
		return &tree.EntryError{Path: path, Err: err}
	}
	if e.Kind != tree.File {
		return nil
	}
	for l, err := range x.trees.Leaves(x.ctx, e, tree.Snapshot) {
		if err == nil {
			err = x.leaf(l)
		}
		if err != nil {
			return &tree.EntryError{Path: path, Err: err}
		}
	}
	return nil
}

func attributesOf(e *tree.Entry) xattr.Set {
	s := make(xattr.Set, len(e.Xattrs))
	for _, a := range e.Xattrs {
		s[xattr.Name(a.Name)] = a.Value
	}
	return s
}

var zeros [tree.HoleGrain]byte

func (x *exporter) leaf(l tree.Leaf) error {
	if !l.ID.IsZero() {
		return x.trees.Chunk(l, func(plain []byte) error {
			_, err := x.w.Write(plain)
			return err
		})
	}
	for n := l.Bytes; n > 0; n -= min(n, tree.HoleGrain) {
		if _, err := x.w.Write(zeros[:min(n, tree.HoleGrain)]); err != nil {
			return err
		}
		if err := x.ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}
