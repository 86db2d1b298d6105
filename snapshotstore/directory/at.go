package directory

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// The functions below take a single path component relative to an open directory, and do not follow symlinks. So they
// cannot reach anything outside a tree.

// retry repeats a system call that a signal interrupted.
func retry(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}

// pathError names the call and the file in an error.
func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// openDir opens the top directory of a tree. Its path may contain symlinks.
func openDir(path string) (*os.File, error) {
	return os.OpenFile(path, unix.O_RDONLY|unix.O_DIRECTORY, 0)
}

func openDirAt(dir *os.File, name string) (*os.File, error) {
	return openFileAt(dir, name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
}

func openFileAt(dir *os.File, name string, flags int, mode uint32) (*os.File, error) {
	var fd int
	err := retry(func() (err error) {
		fd, err = unix.Openat(int(dir.Fd()), name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
		return err
	})
	if err != nil {
		return nil, pathError("open", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

func readlinkAt(dir *os.File, name string) (string, error) {
	var buf [tree.MaxTarget + 1]byte
	var n int
	err := retry(func() (err error) {
		n, err = unix.Readlinkat(int(dir.Fd()), name, buf[:])
		return err
	})
	if err == unix.EINVAL { // it is not a symlink
		err = errReplaced
	}
	if err != nil {
		return "", pathError("readlink", name, err)
	}
	return string(buf[:n]), nil
}

// chmodFile sets the mode as the kernel has it, with set-uid, set-gid and sticky.
func chmodFile(f *os.File, mode uint32) error {
	return pathError("chmod", f.Name(), retry(func() error { return unix.Fchmod(int(f.Fd()), mode) }))
}

func mkdirAt(dir *os.File, name string, mode uint32) error {
	return pathError("mkdir", name, retry(func() error { return unix.Mkdirat(int(dir.Fd()), name, mode) }))
}

func symlinkAt(dir *os.File, target, name string) error {
	return pathError("symlink", name, retry(func() error { return unix.Symlinkat(target, int(dir.Fd()), name) }))
}

func mkfifoAt(dir *os.File, name string, mode uint32) error {
	return pathError("mkfifo", name, retry(func() error { return unix.Mkfifoat(int(dir.Fd()), name, mode) }))
}

func linkAt(from *os.File, old string, dir *os.File, name string) error {
	return pathError("link", name, retry(func() error {
		return unix.Linkat(int(from.Fd()), old, int(dir.Fd()), name, 0)
	}))
}

func unlinkAt(dir *os.File, name string, flags int) error {
	return pathError("remove", name, retry(func() error { return unix.Unlinkat(int(dir.Fd()), name, flags) }))
}

// errReplaced says that a name no longer leads to the file that it led to a moment ago.
var errReplaced = errors.New("another program has replaced the file")

// openRegular opens an existing regular file. It does not block on a fifo that has taken the file's place.
func openRegular(dir *os.File, name string, flags int) (*os.File, fileStat, error) {
	return openKind(dir, name, tree.File, flags|unix.O_NONBLOCK|unix.O_NOCTTY)
}

// openKind opens an entry that must be of a kind. With unix.O_PATH that may be a symlink.
func openKind(dir *os.File, name string, kind tree.Kind, flags int) (*os.File, fileStat, error) {
	f, err := openFileAt(dir, name, flags, 0)
	if err != nil {
		return nil, fileStat{}, err
	}
	st, err := statFile(f)
	if err == nil && st.kind != kind {
		err = errReplaced
	}
	if err != nil {
		f.Close()
		return nil, st, err
	}
	return f, st, nil
}

// procPath returns a path that leads to an open file itself, whatever has happened to its name. It is for calls that refuse unix.O_PATH.
func procPath(f *os.File) string { return "/proc/self/fd/" + strconv.Itoa(int(f.Fd())) }

// chmodAt changes the mode of an entry that may be unreadable. fchmodat(2) would follow a symlink that has taken its place.
func chmodAt(dir *os.File, name string, kind tree.Kind, mode uint32) error {
	f, _, err := openKind(dir, name, kind, unix.O_PATH)
	if err != nil {
		return err
	}
	defer f.Close()
	return chmodPinned(f, mode)
}

// chmodPinned, chownPinned and setTimePinned work on a file that was opened with unix.O_PATH.
func chmodPinned(f *os.File, mode uint32) error {
	return pathError("chmod", f.Name(), retry(func() error { return unix.Chmod(procPath(f), mode) }))
}

func chownPinned(f *os.File, uid, gid uint32) error {
	return pathError("chown", f.Name(), retry(func() error { return unix.Fchownat(int(f.Fd()), "", int(uid), int(gid), unix.AT_EMPTY_PATH) }))
}

func setTimePinned(f *os.File, t tree.Time) error {
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, {Sec: t.Sec, Nsec: int64(t.Nsec)}}
	return pathError("set time of", f.Name(), retry(func() error { return unix.UtimesNanoAt(unix.AT_FDCWD, procPath(f), times, 0) }))
}

// sortedNames lists an open directory from its beginning.
func sortedNames(dir *os.File) ([]string, error) {
	if _, err := dir.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	names, err := dir.Readdirnames(-1)
	slices.Sort(names)
	return slices.Compact(names), err // a name that is made anew meanwhile can come twice
}

// setTime sets the time of modification and leaves that of access. It is futimens(3), which package unix lacks.
func setTime(f *os.File, t tree.Time) error {
	times := [2]unix.Timespec{{Nsec: unix.UTIME_OMIT}, {Sec: t.Sec, Nsec: int64(t.Nsec)}}
	return pathError("set time of", f.Name(), retry(func() error {
		if _, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, f.Fd(), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0); errno != 0 {
			return errno
		}
		return nil
	}))
}

// exchangeAt swaps two names of a directory in one step.
func exchangeAt(dir *os.File, a, b string) error {
	return pathError("exchange", b, retry(func() error {
		return unix.Renameat2(int(dir.Fd()), a, int(dir.Fd()), b, unix.RENAME_EXCHANGE)
	}))
}

// readXattrs returns the attributes that snapshots keep, in order. A file system without attributes has none.
func readXattrs(f *os.File) ([]tree.Xattr, error) {
	names, err := listXattrs(f)
	if err != nil {
		return nil, err
	}
	return readListedXattrs(f, names)
}

// listXattrs returns the names of all attributes, each followed by a NUL.
func listXattrs(f *os.File) ([]byte, error) {
	names, err := growing(func(buf []byte) (n int, err error) { return unix.Flistxattr(int(f.Fd()), buf) })
	if errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	}
	return names, pathError("list attributes of", f.Name(), err)
}

func readListedXattrs(f *os.File, names []byte) ([]tree.Xattr, error) {
	if len(names) == 0 {
		return nil, nil
	}
	var out []tree.Xattr
	for raw := range bytes.SplitSeq(names, []byte{0}) {
		name := string(raw)
		if !tree.KeptXattr(name) {
			continue
		}
		value, err := growing(func(buf []byte) (int, error) { return unix.Fgetxattr(int(f.Fd()), name, buf) })
		if errors.Is(err, unix.ENODATA) { // removed since
			continue
		}
		if err != nil {
			return nil, pathError("read attribute "+name+" of", f.Name(), err)
		}
		out = append(out, tree.Xattr{Name: name, Value: string(value)})
	}
	tree.SortXattrs(out)
	return out, tree.CheckXattrs(out)
}

// growing calls get with larger and larger buffers, until one is large enough.
func growing(get func([]byte) (int, error)) ([]byte, error) {
	for size := 256; ; size *= 4 {
		buf := make([]byte, size)
		var n int
		err := retry(func() (err error) { n, err = get(buf); return err })
		if err == unix.ERANGE && size < 256<<10 {
			continue
		}
		if err != nil {
			return nil, err
		}
		return buf[:n], nil
	}
}

func setXattr(f *os.File, x tree.Xattr) error {
	return pathError("set attribute "+x.Name+" of", f.Name(), retry(func() error {
		return unix.Fsetxattr(int(f.Fd()), x.Name, []byte(x.Value), 0)
	}))
}

func removeXattr(f *os.File, name string) error {
	return pathError("remove attribute "+name+" of", f.Name(), retry(func() error {
		return unix.Fremovexattr(int(f.Fd()), name)
	}))
}

// nextData returns the start and end of the first data range at or after at. If the file system cannot report holes,
// everything counts as data.
func nextData(f *os.File, at, size uint64) (start, end uint64) {
	from, err := unix.Seek(int(f.Fd()), int64(at), unix.SEEK_DATA)
	if err == unix.ENXIO { // there is only a hole up to the end
		return size, size
	}
	if err != nil {
		return at, size
	}
	to, err := unix.Seek(int(f.Fd()), from, unix.SEEK_HOLE)
	if err != nil {
		return uint64(from), size
	}
	return uint64(from), uint64(to)
}

var zeros [tree.HoleGrain]byte

// punchHole makes a range of a file read as zeros. Where the file system can, the range takes no room.
func punchHole(f *os.File, at, n uint64) error {
	err := retry(func() error {
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(at), int64(n))
	})
	if err != unix.EOPNOTSUPP {
		return pathError("punch hole in", f.Name(), err)
	}
	for n > 0 {
		k := min(n, uint64(len(zeros)))
		if _, err := f.WriteAt(zeros[:k], int64(at)); err != nil {
			return err
		}
		at, n = at+k, n-k
	}
	return nil
}

// syncFS syncs the whole file system that holds f.
func syncFS(f *os.File) error {
	return pathError("sync", f.Name(), retry(func() error { return unix.Syncfs(int(f.Fd())) }))
}
