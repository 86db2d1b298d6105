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
	leastClone = 8 << 20 // bytes: a clone waits for the file's dirty pages, so a smaller file is read sooner
	maxClones  = 512     // each is an open file
	// noCopyOnWrite is chattr's C. btrfs clones only between files that agree in it.
	noCopyOnWrite = 0x00800000
)

// clones are copies of files that share their blocks. They have no names, so the kernel frees them after any crash.
type clones struct {
	dir    string
	enough uint64 // free bytes for any number of them

	mu          sync.Mutex
	files       []*os.File
	count       int
	bytes       uint64
	unsupported bool
}

func newClones(of string, opts ScanOptions) *clones {
	return &clones{dir: filepath.Dir(of), enough: cmp.Or(opts.RoomToClone, math.MaxUint64)} // not inside, where a program may watch for new files
}

// hasRoomFor reports whether one more file may be cloned. onDisk is any open file of its file system.
func (c *clones) hasRoomFor(onDisk *os.File, st *fileStat) bool {
	return !c.unsupported && c.count < maxClones && canRewrite(onDisk, min(c.bytes+st.allocated, c.enough))
}

// of returns a clone of a file, or nil if the file has to be read. A nil clones makes none.
func (c *clones) of(f *os.File, st *fileStat) *os.File {
	if c == nil || st.allocated < leastClone {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasRoomFor(f, st) {
		return nil
	}
	clone, err := os.OpenFile(c.dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_EXCL, 0o600)
	if err != nil {
		c.unsupported = true
		return nil
	}
	if err := shareBlocks(int(clone.Fd()), int(f.Fd())); err != nil {
		clone.Close()
		c.unsupported = err == unix.EOPNOTSUPP
		return nil
	}
	c.files = append(c.files, clone)
	c.count++
	c.bytes += st.allocated
	return clone
}

func shareBlocks(to, from int) error {
	if flags, err := unix.IoctlGetUint32(from, unix.FS_IOC_GETFLAGS); err == nil && flags&noCopyOnWrite != 0 {
		_ = unix.IoctlSetPointerInt(to, unix.FS_IOC_SETFLAGS, noCopyOnWrite) // else the clone fails
	}
	return retry(func() error { return unix.IoctlFileClone(to, from) })
}

// canRewrite reports whether the disk of f has room for so many bytes. Overwriting a shared block takes a new one, and a
// database does not expect that to fail.
func canRewrite(f *os.File, bytes uint64) bool {
	var disk unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &disk) == nil && disk.Bavail*uint64(disk.Bsize) > bytes
}

func (c *clones) close() {
	for _, f := range c.files {
		f.Close()
	}
}
