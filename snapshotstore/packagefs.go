package snapshotstore

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// maxSymlinksPerPath has the same value as the limit in Linux.
const maxSymlinksPerPath = 40

// PackageFS returns the files of a package without unpacking it. It is not safe for concurrent use. Symlinks are followed. Read directories with
// fs.ReadDir. The Sys of a FileInfo is its *tree.Entry.
func (s *Store) PackageFS(ctx context.Context, root ID) (fs.FS, error) {
	top, err := s.trees.Root(root, tree.Package)
	if err != nil {
		return nil, fmt.Errorf("read package %s: %w", root, err)
	}
	return &packageFS{ctx: ctx, store: s, top: top, dirs: map[*tree.Entry][]*tree.Entry{}}, nil
}

type packageFS struct {
	ctx   context.Context
	store *Store
	top   *tree.Entry
	dirs  map[*tree.Entry][]*tree.Entry // cache of the directories read so far, each sorted by name
}

func (p *packageFS) readDirEntries(dir *tree.Entry) ([]*tree.Entry, error) {
	all, known := p.dirs[dir]
	if known || dir.Kind != tree.Dir {
		return all, nil
	}
	for e, err := range p.store.trees.Entries(p.ctx, dir, tree.Package) {
		if err != nil {
			return nil, err
		}
		all = append(all, new(*e))
	}
	p.dirs[dir] = all
	return all, nil
}

func (p *packageFS) resolvePath(name string, links int) (*tree.Entry, error) {
	at := p.top
	if name == "." {
		return at, nil
	}
	parts := strings.Split(name, "/")
	for n, part := range parts {
		all, err := p.readDirEntries(at)
		if err != nil {
			return nil, err
		}
		i, found := slices.BinarySearchFunc(all, part, func(e *tree.Entry, name string) int { return strings.Compare(e.Name, name) })
		if !found || links > maxSymlinksPerPath {
			return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
		}
		if at = all[i]; at.Kind == tree.Symlink {
			parts[n] = at.Target // joining is safe, because ".." can only start a link target: see tree.CheckTarget
			return p.resolvePath(path.Join(parts...), links+1)
		}
	}
	return at, nil
}

func (p *packageFS) ReadDir(name string) (list []fs.DirEntry, err error) {
	dir, err := p.resolvePath(name, 0)
	if err != nil {
		return nil, err
	}
	all, err := p.readDirEntries(dir)
	for _, e := range all {
		list = append(list, fs.FileInfoToDirEntry(entryFileInfo{e}))
	}
	return list, err
}

func (p *packageFS) Open(name string) (fs.File, error) {
	e, err := p.resolvePath(name, 0)
	if err != nil {
		return nil, err
	}
	f := &packageFile{entry: e}
	f.next, f.stop = iter.Pull2(func(yield func([]byte, error) bool) {
		var chunk []byte
		for leaf, err := range p.store.trees.Leaves(p.ctx, e, tree.Package) {
			if err == nil {
				err = p.store.trees.Chunk(leaf, func(b []byte) error { chunk = append(chunk[:0], b...); return nil })
			}
			if !yield(chunk, err) {
				return
			}
		}
	})
	return f, nil
}

type packageFile struct {
	entry *tree.Entry
	next  func() ([]byte, error, bool)
	stop  func()
	rest  []byte // unread bytes of the current chunk
}

func (f *packageFile) Stat() (fs.FileInfo, error) { return entryFileInfo{f.entry}, nil }

func (f *packageFile) Read(b []byte) (int, error) {
	for len(f.rest) == 0 {
		chunk, err, more := f.next()
		if err != nil {
			return 0, err
		}
		if !more {
			return 0, io.EOF
		}
		f.rest = chunk
	}
	n := copy(b, f.rest)
	f.rest = f.rest[n:]
	return n, nil
}

func (f *packageFile) Close() error {
	f.stop()
	return nil
}

type entryFileInfo struct{ entry *tree.Entry }

func (i entryFileInfo) Name() string       { return i.entry.Name }
func (i entryFileInfo) Size() int64        { return int64(i.entry.Size) }
func (i entryFileInfo) ModTime() time.Time { return time.Time{} }
func (i entryFileInfo) IsDir() bool        { return i.entry.Kind == tree.Dir }
func (i entryFileInfo) Sys() any           { return i.entry }

func (i entryFileInfo) Mode() fs.FileMode {
	mode := fs.FileMode(i.entry.Mode).Perm()
	switch i.entry.Kind {
	case tree.Dir:
		return mode | fs.ModeDir
	case tree.Symlink:
		return mode | fs.ModeSymlink
	default:
		return mode
	}
}
