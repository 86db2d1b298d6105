package directory

import (
	"cmp"
	"math"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	minCloneBytes = 8 << 20 // cloning waits for the file's dirty pages, so reading a smaller file is faster
	maxClones     = 512     // each clone holds a file descriptor
	// noCopyOnWriteFileFlag is the file attribute C of chattr. btrfs clones only between files that both have it or both lack it.
	noCopyOnWriteFileFlag = 0x00800000
)

// reflinkCloneSet holds reflink copies of files, which share the originals' blocks. They are unnamed, so the kernel frees them after any crash.
type reflinkCloneSet struct {
	dir    string
	enough uint64 // free bytes that suffice for any number of clones

	mu          sync.Mutex
	files       []*os.File
	count       int
	bytes       uint64
	unsupported bool
}

func newCloneSet(of string, opts ScanOptions) *reflinkCloneSet {
	dir := filepath.Dir(of) // create the clones in the parent directory, because a program may watch the directory itself for new files
	if opts.HostPath && isMountedDir(of) {
		dir = of
	}
	return &reflinkCloneSet{dir: dir, enough: cmp.Or(opts.RoomToClone, math.MaxUint64)}
}

func isMountedDir(path string) bool {
	dir, file, err := OpenHostPath(path)
	if err != nil {
		return false
	}
	defer dir.Close()
	st, err := statFile(dir)
	return err == nil && file == "" && st.isMount
}

// hasRoomForClone reports whether one more file may be cloned. onDisk is any open file on the same file system.
func (c *reflinkCloneSet) hasRoomForClone(onDisk *os.File, st *fileStat) bool {
	return !c.unsupported && c.count < maxClones && hasFreeSpace(onDisk, min(c.bytes+st.allocated, c.enough))
}

// tryClone returns a reflink clone of a file, or nil if the file must be read instead. It always returns nil if c is nil.
func (c *reflinkCloneSet) tryClone(f *os.File, st *fileStat) *os.File {
	if c == nil || st.allocated < minCloneBytes {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasRoomForClone(f, st) {
		return nil
	}
	clone, err := os.OpenFile(c.dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_EXCL, 0o600)
	if err != nil {
		c.unsupported = true
		return nil
	}
	if err := reflinkFile(int(clone.Fd()), int(f.Fd())); err != nil {
		clone.Close()
		c.unsupported = err == unix.EOPNOTSUPP
		return nil
	}
	c.files = append(c.files, clone)
	c.count++
	c.bytes += st.allocated
	return clone
}

func reflinkFile(to, from int) error {
	if flags, err := unix.IoctlGetUint32(from, unix.FS_IOC_GETFLAGS); err == nil && flags&noCopyOnWriteFileFlag != 0 {
		_ = unix.IoctlSetPointerInt(to, unix.FS_IOC_SETFLAGS, noCopyOnWriteFileFlag) // the clone fails unless both files have this flag
	}
	return retry(func() error { return unix.IoctlFileClone(to, from) })
}

// hasFreeSpace reports whether the file system of f has the given bytes free. Overwriting a cloned block allocates a new block, and a database does
// not expect an overwrite to fail.
func hasFreeSpace(f *os.File, bytes uint64) bool {
	var disk unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &disk) == nil && disk.Bavail*uint64(disk.Bsize) > bytes
}

func (c *reflinkCloneSet) close() {
	for _, f := range c.files {
		f.Close()
	}
}
