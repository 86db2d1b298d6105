package pack

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
)

const (
	sparseBlockSize = 4 << 10 // the usual file system block size; zero blocks of this size become holes
	readBufferSize  = 256 << 10
)

// UnpackSnapshot unpacks a snapshot's tar archive into dir. If the caller is root, files get their original owners. The data is the operator's own,
// so there are no size limits, and named pipes and sparse files are restored. Set-id bits and ACLs of files are not. Entries that dir's file system
// cannot store are skipped, and reported to warn.
func UnpackSnapshot(r io.Reader, dir string, warn func(string)) error {
	top, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	u := &snapshotUnpacker{openDirs: []openDirHandle{{Root: top, name: "."}}, owners: os.Geteuid() == 0, block: make([]byte, readBufferSize), warn: warn}
	defer func() {
		for _, d := range u.openDirs {
			_ = d.Close() // a directory handle has no unwritten data to lose
		}
	}()
	if err := filecopy.EachEntry(r, func(h *tar.Header, content io.Reader) error { return withEntryName(h, u.unpackEntry(h, content)) }); err != nil {
		return err
	}
	return u.setDirectoryMetadata()
}

type snapshotUnpacker struct {
	openDirs []openDirHandle // open handles from the root to the last entry's directory, to avoid resolving each path again
	dirs     []entry         // directories whose modes and times are set last, because they may be read-only
	owners   bool
	block    []byte
	warn     func(string)

	warnedOfMetadata bool
}

type openDirHandle struct {
	*os.Root
	name string // the directory's path, relative to the root of the unpacked snapshot
}

// enterDir returns a handle for a directory, and creates the directory if the archive had no entry for it.
func (u *snapshotUnpacker) enterDir(name string) (*os.Root, error) {
	for {
		last := u.openDirs[len(u.openDirs)-1]
		if last.name == name {
			return last.Root, nil
		}
		rest, isBelow := strings.CutPrefix(name, last.name+"/")
		if !isBelow && last.name != "." {
			u.openDirs = u.openDirs[:len(u.openDirs)-1]
			_ = last.Close()
			continue
		}
		next, _, _ := strings.Cut(rest, "/")
		if err := last.Mkdir(next, 0o755); isFatalSystemError(err) { // usually the directory exists; OpenRoot reports any other error
			return nil, err
		}
		sub, err := last.OpenRoot(next)
		if err != nil {
			return nil, err
		}
		u.openDirs = append(u.openDirs, openDirHandle{sub, path.Join(last.name, next)})
	}
}

func (u *snapshotUnpacker) unpackEntry(h *tar.Header, content io.Reader) error {
	e := entryOf(h)
	dir, err := u.enterDir(path.Dir(e.name))
	if err != nil {
		return u.skipWithWarning(e, err)
	}
	name := path.Base(e.name)
	switch h.Typeflag {
	case tar.TypeDir:
		if err := dir.MkdirAll(name, 0o700); err != nil {
			return u.skipWithWarning(e, err)
		}
		e.mode |= h.FileInfo().Mode() & (fs.ModeSetgid | fs.ModeSticky)
		u.dirs = append(u.dirs, e)
		setAttributes(dir, name, h.PAXRecords)
		return nil
	case tar.TypeLink:
		return u.skipWithWarning(e, u.openDirs[0].Link(clean(h.Linkname), e.name))
	case tar.TypeSymlink:
		if err := dir.Symlink(h.Linkname, name); err != nil {
			return u.skipWithWarning(e, err)
		}
		return u.tolerateMetadataError(e, u.setOwner(dir, e))
	case tar.TypeFifo:
		if err := makePipe(dir, name); err != nil {
			return u.skipWithWarning(e, err)
		}
	case tar.TypeReg:
		f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return u.skipWithWarning(e, err)
		}
		if err := u.writeSparse(f, content); err != nil {
			return err
		}
		setAttributes(dir, name, h.PAXRecords)
	default:
		return u.skipWithWarning(e, errors.New("not a file, a directory, a link or a named pipe"))
	}
	return u.setMetadata(dir, e)
}

// isFatalSystemError reports whether an error, such as a full disk, comes from the machine rather than the entry, and so must stop the unpacking.
func isFatalSystemError(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.EROFS, syscall.ESTALE, syscall.ENOTCONN,
		syscall.ETIMEDOUT, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM}, errno)
}

// skipWithWarning turns a failure to create an entry into a warning, because many file systems lack links or pipes, or reject some names.
func (u *snapshotUnpacker) skipWithWarning(e entry, err error) error {
	if err == nil || isFatalSystemError(err) {
		return err
	}
	u.warn(fmt.Sprintf("left out %.300q: %v", e.name, cmp.Or(errors.Unwrap(err), err)))
	return nil
}

// tolerateMetadataError turns a failure to set an owner, mode or time into a warning, but only once, since it usually affects every file.
func (u *snapshotUnpacker) tolerateMetadataError(e entry, err error) error {
	if err == nil || isFatalSystemError(err) {
		return err
	}
	if !u.warnedOfMetadata {
		u.warnedOfMetadata = true
		u.warn(fmt.Sprintf("some files do not get their owner, permissions or time; the first is %.300q: %v", e.name, cmp.Or(errors.Unwrap(err), err)))
	}
	return nil
}

func (u *snapshotUnpacker) setDirectoryMetadata() error {
	for _, e := range slices.Backward(u.dirs) {
		dir, err := u.enterDir(path.Dir(e.name))
		if err == nil {
			err = u.setMetadata(dir, e)
		}
		if err := u.tolerateMetadataError(e, err); err != nil {
			return fmt.Errorf("%.300s: %w", e.name, err)
		}
	}
	return nil
}

func (u *snapshotUnpacker) setOwner(dir *os.Root, e entry) error {
	if !u.owners {
		return nil
	}
	return dir.Lchown(path.Base(e.name), e.uid, e.gid)
}

func (u *snapshotUnpacker) setMetadata(dir *os.Root, e entry) error {
	name := path.Base(e.name)
	if err := u.tolerateMetadataError(e, u.setOwner(dir, e)); err != nil {
		return err
	}
	if err := u.tolerateMetadataError(e, dir.Chtimes(name, e.time, e.time)); err != nil {
		return err
	}
	return u.tolerateMetadataError(e, dir.Chmod(name, e.mode))
}

var zeroBlock [sparseBlockSize]byte

// writeSparse copies content to f, and closes f. It skips blocks of zeros, which is how an archive represents the snapshot's holes.
func (u *snapshotUnpacker) writeSparse(f *os.File, content io.Reader) (err error) {
	defer func() { err = errors.Join(err, f.Close()) }()
	var size, written int64
	for {
		n, err := readFullOrEOF(u.block, content)
		switch {
		case err != nil:
			return err
		case n == 0 && written < size:
			return f.Truncate(size)
		case n == 0:
			return nil
		}
		for at := 0; at < n; {
			length := bytesBeforeZeroBlock(u.block[at:n])
			if _, err := f.WriteAt(u.block[at:at+length], size+int64(at)); err != nil {
				return err
			}
			if length > 0 {
				written = size + int64(at+length)
			}
			at += length + sparseBlockSize
		}
		size += int64(n)
	}
}

// bytesBeforeZeroBlock returns the number of bytes in b before the first whole block of zeros.
func bytesBeforeZeroBlock(b []byte) (n int) {
	for block := range slices.Chunk(b, sparseBlockSize) {
		if bytes.Equal(block, zeroBlock[:]) {
			break
		}
		n += len(block)
	}
	return n
}

// readFullOrEOF reads until b is full or r ends. Unlike io.ReadFull, it distinguishes the end of a file from a truncated archive.
func readFullOrEOF(b []byte, r io.Reader) (n int, err error) {
	for n < len(b) && err == nil {
		var more int
		more, err = r.Read(b[n:])
		n += more
	}
	if err == io.EOF { //nolint:errorlint // a wrapped one is a failure of the sender
		return n, nil
	}
	return n, err
}
