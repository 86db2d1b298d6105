package statedir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// Entry is one name below a directory, as Walk meets it.
type Entry struct {
	At       *os.File // the directory that it is in
	Name     string   // in At
	Path     string   // below the directory that is walked
	Mode     uint32   // as the kernel has it, with the kind
	UID, GID uint32
	Links    uint32 // names that it has
	Size     uint64
	Modified int64 // seconds since 1970
	Fixed    bool  // it is immutable or append-only
}

// Is reports whether the entry is of a kind, such as unix.S_IFREG.
func (e *Entry) Is(kind uint32) bool { return e.Mode&unix.S_IFMT == kind }

// Open opens the entry without following a link. It fails unless the entry is a directory or a regular file.
func (e *Entry) Open() (*os.File, error) {
	fd, err := unix.Openat(int(e.At.Fd()), e.Name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: e.Path, Err: err}
	}
	f := os.NewFile(uintptr(fd), e.Path)
	fi, err := f.Stat()
	if err == nil && !fi.IsDir() && !fi.Mode().IsRegular() {
		err = &fs.PathError{Op: "open", Path: e.Path, Err: errors.New("the file was replaced by a special file, such as a pipe or a device, while its directory was being read")}
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Walk calls visit for everything below dir, in the order of names, directories before what is in them. Each is reached
// by its name in an open directory, so that no link is followed and no path is too long. visit may return fs.SkipDir or
// fs.SkipAll. Entries that vanish meanwhile are skipped.
func Walk(dir string, visit func(e *Entry) error) error {
	top, err := os.OpenFile(dir, unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer top.Close()
	if err := walk(top, "", visit); !errors.Is(err, fs.SkipAll) {
		return err
	}
	return nil
}

func walk(dir *os.File, path string, visit func(e *Entry) error) error {
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) { // a name that is made anew meanwhile can come twice
		e, err := look(dir, name, filepath.Join(path, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = visit(e)
		}
		switch {
		case errors.Is(err, fs.SkipDir):
			continue
		case err != nil:
			return err
		case !e.Is(unix.S_IFDIR):
			continue
		}
		sub, err := e.Open()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		err = walk(sub, e.Path, visit)
		sub.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func look(dir *os.File, name, path string) (*Entry, error) {
	var st unix.Statx_t
	if err := unix.Statx(int(dir.Fd()), name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT, unix.STATX_BASIC_STATS, &st); err != nil {
		return nil, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return &Entry{At: dir, Name: name, Path: path, Mode: uint32(st.Mode), UID: st.Uid, GID: st.Gid, Links: st.Nlink, Size: st.Size, Modified: st.Mtime.Sec,
		Fixed: st.Attributes&(unix.STATX_ATTR_IMMUTABLE|unix.STATX_ATTR_APPEND) != 0}, nil
}
