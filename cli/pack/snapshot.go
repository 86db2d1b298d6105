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
)

const (
	holeSize = 4 << 10 // the usual block of a file system
	readSize = 256 << 10
)

// Snapshot is UnpackSnapshot, but it returns an error at the end if anything had to be left out.
func Snapshot(r io.Reader, dir string) error {
	var first string
	err := UnpackSnapshot(r, dir, func(note string) { first = cmp.Or(first, note) })
	if err == nil && first != "" {
		return errors.New(first)
	}
	return err
}

// UnpackSnapshot unpacks the tar archive of a snapshot into dir. If the caller is root, the files get their original owners.
// These are the operator's own data, so it has no limits, and takes named pipes and holes too. Files get no set-id bits and no ACLs.
// What the file system of dir cannot hold is left out, and warn hears of it.
func UnpackSnapshot(r io.Reader, dir string, warn func(string)) error {
	top, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	u := &snapshotUnpacker{way: []openDir{{Root: top, name: "."}}, owners: os.Geteuid() == 0, block: make([]byte, readSize), warn: warn}
	defer func() {
		for _, d := range u.way {
			_ = d.Close() // nothing is written through it
		}
	}()
	for t := tar.NewReader(r); ; {
		h, err := t.Next()
		if err == io.EOF { //nolint:errorlint // a wrapped one is a failure of the sender
			return u.finish()
		}
		if err != nil {
			return fmt.Errorf("read the archive: %w", err)
		}
		if err := u.add(h, t); err != nil {
			return fmt.Errorf("%.300s: %w", clean(h.Name), err)
		}
	}
}

type snapshotUnpacker struct {
	way    []openDir // from the top to the directory of the last entry. Each path would otherwise be resolved anew
	dirs   []entry   // their modes and times come last: they may be read-only
	owners bool
	block  []byte
	warn   func(string)

	warnedOfMetadata bool
}

type openDir struct {
	*os.Root
	name string // from the top
}

// enter opens a directory, and makes it if the archive has not.
func (u *snapshotUnpacker) enter(name string) (*os.Root, error) {
	for {
		last := u.way[len(u.way)-1]
		if last.name == name {
			return last.Root, nil
		}
		rest, isBelow := strings.CutPrefix(name, last.name+"/")
		if !isBelow && last.name != "." {
			u.way = u.way[:len(u.way)-1]
			_ = last.Close()
			continue
		}
		next, _, _ := strings.Cut(rest, "/")
		if err := last.Mkdir(next, 0o755); isMachineFault(err) { // mostly it exists; other errors come again
			return nil, err
		}
		sub, err := last.OpenRoot(next)
		if err != nil {
			return nil, err
		}
		u.way = append(u.way, openDir{sub, path.Join(last.name, next)})
	}
}

func (u *snapshotUnpacker) add(h *tar.Header, content io.Reader) error {
	e := entry{name: clean(h.Name), mode: h.FileInfo().Mode().Perm(), time: h.ModTime, uid: h.Uid, gid: h.Gid}
	dir, err := u.enter(path.Dir(e.name))
	if err != nil {
		return u.leaveOut(e, err)
	}
	name := path.Base(e.name)
	switch h.Typeflag {
	case tar.TypeDir:
		if err := dir.MkdirAll(name, 0o700); err != nil {
			return u.leaveOut(e, err)
		}
		e.mode |= h.FileInfo().Mode() & (fs.ModeSetgid | fs.ModeSticky)
		u.dirs = append(u.dirs, e)
		setAttributes(dir, name, h.PAXRecords)
		return nil
	case tar.TypeLink:
		return u.leaveOut(e, u.way[0].Link(clean(h.Linkname), e.name))
	case tar.TypeSymlink:
		if err := dir.Symlink(h.Linkname, name); err != nil {
			return u.leaveOut(e, err)
		}
		return u.doWithoutMetadata(e, u.setOwner(dir, e))
	case tar.TypeFifo:
		if err := makePipe(dir, name); err != nil {
			return u.leaveOut(e, err)
		}
	case tar.TypeReg:
		f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return u.leaveOut(e, err)
		}
		if err := u.write(f, content); err != nil {
			return err
		}
		setAttributes(dir, name, h.PAXRecords)
	default:
		return u.leaveOut(e, errors.New("not a file, a directory, a link or a named pipe"))
	}
	return u.setMetadata(dir, e)
}

// isMachineFault reports whether an error has nothing to do with the entry, so that the result would be incomplete by chance.
func isMachineFault(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.EROFS, syscall.ESTALE, syscall.ENOTCONN,
		syscall.ETIMEDOUT, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM}, errno)
}

// leaveOut turns the failure to create an entry into a warning. Many file systems lack links or pipes, or refuse some names.
func (u *snapshotUnpacker) leaveOut(e entry, err error) error {
	if err == nil || isMachineFault(err) {
		return err
	}
	u.warn(fmt.Sprintf("left out %.300q: %v", e.name, cmp.Or(errors.Unwrap(err), err)))
	return nil
}

// doWithoutMetadata warns only once, because a file system without owners or modes refuses them for every file.
func (u *snapshotUnpacker) doWithoutMetadata(e entry, err error) error {
	if err == nil || isMachineFault(err) {
		return err
	}
	if !u.warnedOfMetadata {
		u.warnedOfMetadata = true
		u.warn(fmt.Sprintf("some files do not get their owner, permissions or time; the first is %.300q: %v", e.name, cmp.Or(errors.Unwrap(err), err)))
	}
	return nil
}

func (u *snapshotUnpacker) finish() error {
	for _, e := range slices.Backward(u.dirs) {
		dir, err := u.enter(path.Dir(e.name))
		if err == nil {
			err = u.setMetadata(dir, e)
		}
		if err := u.doWithoutMetadata(e, err); err != nil {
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
	if err := u.doWithoutMetadata(e, u.setOwner(dir, e)); err != nil {
		return err
	}
	if err := u.doWithoutMetadata(e, dir.Chtimes(name, e.time, e.time)); err != nil {
		return err
	}
	return u.doWithoutMetadata(e, dir.Chmod(name, e.mode))
}

var zeros [holeSize]byte

// write leaves out blocks of zeros, because an archive has those where the snapshot has holes. It closes the file.
func (u *snapshotUnpacker) write(f *os.File, content io.Reader) (err error) {
	defer func() { err = errors.Join(err, f.Close()) }()
	var size, written int64
	for {
		n, err := fill(u.block, content)
		switch {
		case err != nil:
			return err
		case n == 0 && written < size:
			return f.Truncate(size)
		case n == 0:
			return nil
		}
		for at := 0; at < n; {
			length := dataLength(u.block[at:n])
			if _, err := f.WriteAt(u.block[at:at+length], size+int64(at)); err != nil {
				return err
			}
			if length > 0 {
				written = size + int64(at+length)
			}
			at += length + holeSize
		}
		size += int64(n)
	}
}

// dataLength returns the bytes before the first whole block of zeros.
func dataLength(b []byte) (n int) {
	for block := range slices.Chunk(b, holeSize) {
		if bytes.Equal(block, zeros[:]) {
			break
		}
		n += len(block)
	}
	return n
}

// fill reads until b is full or r has ended. Unlike io.ReadFull, it tells the end of a file from an archive that was cut.
func fill(b []byte, r io.Reader) (n int, err error) {
	for n < len(b) && err == nil {
		var more int
		more, err = r.Read(b[n:])
		n += more
	}
	if err == io.EOF { //nolint:errorlint // as in Snapshot
		return n, nil
	}
	return n, err
}
