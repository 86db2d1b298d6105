package directory

import (
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// inode identifies a file, whatever its name.
type inode struct{ dev, ino uint64 }

// fileStat is the result of stat.
type fileStat struct {
	inode
	kind         tree.Kind // 0 for sockets and devices
	leftAs       string    // description if kind is 0: " (a socket)"
	mode         uint32
	uid, gid     uint32
	size         uint64
	links        uint64 // number of hard links
	allocated    uint64 // bytes on the disk
	mtime, ctime tree.Time
	isMount      bool // something is mounted on it
	isFixed      bool // it is immutable or append-only
}

// same reports whether two stats suggest that a file's content is unchanged.
func (st *fileStat) same(o *fileStat) bool {
	return st.kind == o.kind && st.size == o.size && st.inode == o.inode && st.mtime == o.mtime && st.ctime == o.ctime
}

func (st *fileStat) meta() tree.Meta { return tree.Meta{UID: st.uid, GID: st.gid, Time: st.mtime} }

// checkUnprotected returns an error if not even root can change or delete the entry.
func (st *fileStat) checkUnprotected() error {
	if st.isFixed {
		return fmt.Errorf("it is immutable or append-only, which chattr -ia undoes: %w", fs.ErrPermission)
	}
	return nil
}

func statAt(dir *os.File, name string) (fileStat, error) {
	st, err := statx(dir, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT)
	return st, pathError("stat", name, err)
}

func statFile(f *os.File) (fileStat, error) {
	st, err := statx(f, "", unix.AT_EMPTY_PATH)
	return st, pathError("stat", f.Name(), err)
}

func statx(at *os.File, name string, flags int) (fileStat, error) {
	var st unix.Statx_t
	err := retry(func() error { return unix.Statx(int(at.Fd()), name, flags, unix.STATX_BASIC_STATS, &st) })
	return fromStat(&st), err
}

func fromStat(st *unix.Statx_t) fileStat {
	out := fileStat{inode: inode{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino}, mode: uint32(st.Mode) & tree.ModeBits, uid: st.Uid, gid: st.Gid,
		size: st.Size, links: uint64(st.Nlink), allocated: st.Blocks * 512,
		mtime:   tree.Time{Sec: st.Mtime.Sec, Nsec: st.Mtime.Nsec},
		ctime:   tree.Time{Sec: st.Ctime.Sec, Nsec: st.Ctime.Nsec},
		isMount: st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0,
		isFixed: st.Attributes&(unix.STATX_ATTR_IMMUTABLE|unix.STATX_ATTR_APPEND) != 0}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		out.kind = tree.File
	case unix.S_IFDIR:
		out.kind = tree.Dir
	case unix.S_IFLNK:
		out.kind = tree.Symlink
	case unix.S_IFIFO:
		out.kind = tree.Fifo
	case unix.S_IFSOCK:
		out.leftAs = " (a socket)"
	default:
		out.leftAs = " (a device)"
	}
	return out
}
