// Package intake reads existing data, a directory or a tar archive, for the import into a volume. It changes nothing and
// follows no link below its source. An unchanged source always gives the same bytes, so an upload can resume at any offset.
package intake

import (
	"archive/tar"
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
)

var (
	// ErrInUse means that the source is being written to, so a copy would not be consistent.
	ErrInUse = errors.New("the source data is being written")
	// ErrOwner means that a file's user or group ID is outside the range that a container can have.
	ErrOwner = errors.New("user and group ids in a container cannot be above 65535")
)

// Source is a directory, or a tar archive with or without gzip.
type Source struct {
	Path string
	Skip func(rel string, isDir bool) bool // optional; reports whether to leave out a file or directory
	// ForUser means that the volume's service does not start as root. It could not use the deploying user's files, so it becomes their owner.
	ForUser bool

	// Only, if set, is the one entry of the directory Path to import. As is its name in the volume, if that differs.
	Only, As string
	// Admit, if set, may change the owners of each file, or refuse the file.
	Admit func(*tar.Header) error
	// InUse, if set, is told of files that are open for writing, which then do not fail a survey.
	InUse func(error)
}

// Survey is the size and fingerprint of a Source at one moment.
type Survey struct {
	Entries     int // of all kinds, without the top directory
	Bytes       int64
	Room        int64  // the bytes that the source takes on disk, which is less than Bytes for sparse files
	Fingerprint string // a hash that changes when any file or directory of the source changes

	source  Source
	top     fs.FileInfo // of the source's Path
	unowned bool
}

type fileID struct{ device, inode uint64 }

// inode holds the metadata that a tar header lacks. It is zero on systems that do not provide it.
type inode struct {
	file          fileID
	changed, room int64
}

// Survey computes the size and fingerprint of the source from its files' metadata, without reading their contents.
func (s Source) Survey(ctx context.Context) (Survey, error) {
	top, err := os.Stat(s.Path)
	if err != nil {
		return Survey{}, err
	}
	v, sum, writers := Survey{source: s, top: top}, sha256.New(), openForWriting()
	allOwn, beyond := true, error(nil)
	err = v.walk(ctx, func(e filecopy.Entry) error {
		h, node := e.Header, inodeOf(e.Info)
		if program, open := writers[node.file]; open {
			err := fmt.Errorf("%w: %s has %s open", ErrInUse, program, e.Info.Name())
			if s.InUse == nil {
				return err
			}
			s.InUse(err)
		}
		if h.Name != "." {
			v.Entries++
		}
		if max(h.Uid, h.Gid) >= volumes.IDs {
			beyond = fmt.Errorf("%q belongs to %d:%d, and %w", h.Name, h.Uid, h.Gid, ErrOwner)
		}
		allOwn = allOwn && h.Uid == os.Getuid()
		v.Bytes, v.Room = v.Bytes+h.Size, v.Room+min(h.Size, node.room)
		_, err := fmt.Fprintf(sum, "%q %q %v\n", h.Name, h.Linkname, []any{h.Typeflag, h.Mode, h.Uid, h.Gid, h.Size, h.ModTime.UnixNano(), node.changed})
		return err
	})
	if v.unowned = !hasOwners || allOwn && (s.ForUser || beyond != nil); err == nil && !v.unowned && top.IsDir() {
		err = beyond
	}
	fmt.Fprint(sum, v.unowned)
	v.Fingerprint = fmt.Sprintf("%.10x", sum.Sum(nil))
	return v, err
}

// walk visits the files to import. An archive is one file.
func (v Survey) walk(ctx context.Context, visit func(filecopy.Entry) error) error {
	s := v.source
	w := filecopy.Walker{Skip: func(name string, info fs.FileInfo) bool {
		return info.Mode()&fs.ModeSocket != 0 || v.top.IsDir() && s.Skip != nil && name != "." && s.Skip(name, info.IsDir())
	}, Visit: func(e filecopy.Entry) (err error) {
		if e.Mode = modeOf(e.Header); e.Info.Mode()&fs.ModeDevice != 0 {
			return fmt.Errorf("%q is a device, which cannot be imported: delete it, or import a tar archive without it", e.Name)
		}
		if err = ctx.Err(); err == nil && s.Admit != nil {
			err = s.Admit(e.Header)
		}
		if err != nil {
			return err
		}
		return visit(e)
	}}
	if v.top.Mode().IsRegular() {
		return w.Walk(nil, "", v.top, v.top.Name())
	} else if !v.top.IsDir() {
		return errors.New("the source is neither a directory nor a file")
	}
	dir, err := os.OpenRoot(s.Path)
	if err != nil {
		return err
	}
	defer dir.Close()
	file := cmp.Or(s.Only, ".")
	info, err := dir.Lstat(file)
	if err == nil {
		err = w.Walk(dir, file, info, cmp.Or(s.As, file))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrInUse, err)
	}
	return err
}

// WriteTar writes the source as a tar archive. If a source directory has changed since Survey, the archive's end marker is left out.
func (v Survey) WriteTar(ctx context.Context, w io.Writer) error {
	if !v.top.IsDir() {
		return copyArchive(w, v.source.Path)
	}
	out := tar.NewWriter(w)
	err := v.walk(ctx, func(e filecopy.Entry) error {
		if v.unowned {
			e.Uid, e.Gid = volumes.Unowned, volumes.Unowned
		}
		err := e.AddTo(out)
		if errors.Is(err, filecopy.ErrFileChanged) {
			return fmt.Errorf("%w: %s has changed", ErrInUse, e.Name)
		}
		return err
	})
	if err != nil {
		return err
	}
	if now, err := v.source.Survey(ctx); err != nil {
		return err
	} else if now.Fingerprint != v.Fingerprint {
		return fmt.Errorf("%w: it changed during the copy", ErrInUse)
	}
	return out.Close()
}

// WriteTarFrom is like WriteTar, but leaves out the first offset bytes. It counts all bytes in read, unless that is nil.
func (v Survey) WriteTarFrom(ctx context.Context, w io.Writer, offset int64, read *atomic.Int64) error {
	return v.WriteTar(ctx, &skipPrefixWriter{to: w, from: offset, read: cmp.Or(read, new(atomic.Int64))})
}

type skipPrefixWriter struct {
	to   io.Writer
	from int64
	read *atomic.Int64
}

func (t *skipPrefixWriter) Write(b []byte) (int, error) {
	known := min(max(t.from-t.read.Load(), 0), int64(len(b)))
	t.read.Add(int64(len(b)))
	_, err := t.to.Write(b[known:])
	return len(b), err
}

func copyArchive(w io.Writer, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	const gzipMagic = "\x1f\x8b"
	buffered := bufio.NewReader(f)
	var plain io.Reader = buffered
	if head, _ := buffered.Peek(len(gzipMagic)); string(head) == gzipMagic {
		if plain, err = gzip.NewReader(buffered); err != nil {
			return err
		}
	}
	if _, err = io.Copy(w, plain); errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the archive is truncated: create or copy it again")
	}
	return err
}

// Writers returns a function that names a program which has a file open for writing now, or returns "".
func Writers() func(file os.FileInfo) string {
	writers := openForWriting()
	return func(file os.FileInfo) string { return writers[inodeOf(file).file] }
}
