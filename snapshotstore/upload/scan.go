package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Errors that end a scan, for use with errors.Is.
var (
	ErrSpecialFile = errors.New("not a file, directory or symlink, so a package cannot contain it")
	ErrChanged     = errors.New("the file changed while it was read")
)

const (
	maxConcurrentEntries             = 256 // entries of one directory that are read concurrently
	ownerExecuteBit      fs.FileMode = 0o100
)

// Dir is a directory of a package. A name is one of its entries, or ".". Dir is not an fs.FS, because that requires names in UTF-8.
type Dir interface {
	Names(name string) ([]string, error)
	Lstat(name string) (fs.FileInfo, error)
	Readlink(name string) (string, error)
	Open(name string) (fs.File, error)
	OpenDir(name string) (Dir, error)
	Close() error
}

// Scan returns the Scanner of a directory, without the entries for which skip is true. The package has the ID that
// directory.Scan gives it on a node. An error of an entry is a *tree.EntryError.
func Scan(top Dir, skip func(rel string, isDir bool) bool) Scanner {
	return func(ctx context.Context, emit tree.Emit) (tree.ID, error) {
		s := &packageScan{objects: tree.NewPackage(runtime.GOMAXPROCS(0), emit), skip: skip}
		var root tree.Entry
		err := s.scanDir(ctx, packageDir{top, ".", 0}, &root)
		return root.Dir.ID, tree.At(".", err)
	}
}

type packageScan struct {
	objects *tree.Writer
	skip    func(rel string, isDir bool) bool
	seen    tree.Totals
}

type packageDir struct {
	Dir
	rel   string
	depth int
}

func (s *packageScan) scanDir(ctx context.Context, d packageDir, e *tree.Entry) error {
	if d.depth > tree.PackageLimits.Depth {
		return tree.ErrTooDeep
	}
	before, err := d.Lstat(".")
	if err != nil {
		return err
	}
	names, err := d.Names(".")
	if err != nil {
		return err
	}
	s.seen.Entries += uint64(len(names))
	if err := tree.PackageLimits.Check(s.seen, d.rel); err != nil {
		return err
	}
	slices.Sort(names)
	out := s.objects.Dir()
	for some := range slices.Chunk(names, maxConcurrentEntries) {
		if err := s.scanEntryBatch(ctx, d, some, out); err != nil {
			return err
		}
	}
	if after, err := d.Lstat("."); err != nil || !after.ModTime().Equal(before.ModTime()) {
		return ErrChanged
	}
	e.Kind, e.Mode = tree.Dir, tree.ModeDir
	e.Dir, _, err = out.Finish()
	return err
}

// scanEntryBatch adds entries in order. It reads directories in this goroutine, and files on the workers.
func (s *packageScan) scanEntryBatch(ctx context.Context, d packageDir, names []string, out *tree.DirWriter) error {
	entries, errs := make([]tree.Entry, len(names)), make([]error, len(names))
	var files sync.WaitGroup
	for i, name := range names {
		e := &entries[i]
		e.Name = name
		if errs[i] = s.describeEntry(ctx, d, e); errs[i] != nil {
			break
		}
		if e.Kind == tree.File {
			s.objects.Workers.Go(&files, func() { errs[i] = s.scanFile(ctx, d, e) })
		}
	}
	files.Wait()
	for i, err := range errs {
		if errors.Is(err, fs.ErrNotExist) { // the entry was removed since the directory was listed
			err = ErrChanged
		}
		if err == nil && entries[i].Kind != 0 {
			err = out.Add(&entries[i], tree.ID{})
		}
		if err != nil {
			return tree.At(tree.Join(d.rel, names[i]), err)
		}
	}
	return nil
}

// describeEntry fills in a directory entry, except for a file's content. A skipped entry gets no kind.
func (s *packageScan) describeEntry(ctx context.Context, d packageDir, e *tree.Entry) error {
	rel := tree.Join(d.rel, e.Name)
	if err := cmp.Or(ctx.Err(), tree.CheckName(e.Name)); err != nil {
		return err
	}
	if len(rel) > tree.PackageLimits.Path {
		return tree.ErrPathTooLong
	}
	info, err := d.Lstat(e.Name)
	if err != nil || s.skip != nil && s.skip(rel, info.IsDir()) {
		return err
	}
	switch {
	case info.IsDir():
		sub, err := d.OpenDir(e.Name)
		if err != nil {
			return err
		}
		defer sub.Close()
		return s.scanDir(ctx, packageDir{sub, rel, d.depth + 1}, e)
	case info.Mode().Type() == fs.ModeSymlink:
		e.Kind, e.Mode = tree.Symlink, tree.ModeSymlink
		e.Target, err = d.Readlink(e.Name)
		return cmp.Or(err, tree.CheckTarget(e.Target, d.depth))
	case !info.Mode().IsRegular():
		return ErrSpecialFile
	}
	e.Kind, e.Mode = tree.File, tree.ModeFile
	if info.Mode()&ownerExecuteBit != 0 {
		e.Mode = tree.ModeExec
	}
	s.seen.Files++
	s.seen.Bytes += uint64(info.Size())
	return tree.PackageLimits.Check(s.seen, rel)
}

func (s *packageScan) scanFile(ctx context.Context, d Dir, e *tree.Entry) error {
	f, err := d.Open(e.Name)
	if err != nil {
		return err
	}
	defer f.Close()
	before, err := f.Stat()
	if err != nil {
		return err
	}
	out := s.objects.File()
	defer out.Close()
	for size := uint64(before.Size()); out.Size() < size; {
		_, err := out.Add(f, size-out.Size())
		if errors.Is(err, io.EOF) {
			return ErrChanged
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return fmt.Errorf("read: %w", err)
		}
	}
	if after, err := f.Stat(); err != nil || after.Size() != before.Size() || !after.ModTime().Equal(before.ModTime()) {
		return ErrChanged
	}
	return out.Finish(e)
}
