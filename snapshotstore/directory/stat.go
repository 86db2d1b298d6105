package directory

import (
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
}

// same reports whether two stats suggest that a file's content is unchanged.
func (st *fileStat) same(o *fileStat) bool {
	return st.kind == o.kind && st.size == o.size && st.inode == o.inode && st.mtime == o.mtime && st.ctime == o.ctime
}

func (st *fileStat) meta() tree.Meta { return tree.Meta{UID: st.uid, GID: st.gid, Time: st.mtime} }

func statAt(dir *os.File, name string) (fileStat, error) {
	var st unix.Stat_t
	err := retry(func() error { return unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW) })
	return fromStat(&st), pathError("stat", name, err)
}

func statFile(f *os.File) (fileStat, error) {
	var st unix.Stat_t
	err := retry(func() error { return unix.Fstat(int(f.Fd()), &st) })
	return fromStat(&st), pathError("stat", f.Name(), err)
}

func fromStat(st *unix.Stat_t) fileStat {
	out := fileStat{inode: inode{uint64(st.Dev), st.Ino}, mode: st.Mode & tree.ModeBits, uid: st.Uid, gid: st.Gid,
		size: uint64(st.Size), links: uint64(st.Nlink), allocated: uint64(st.Blocks) * 512,
		mtime: tree.Time{Sec: st.Mtim.Sec, Nsec: uint32(st.Mtim.Nsec)},
		ctime: tree.Time{Sec: st.Ctim.Sec, Nsec: uint32(st.Ctim.Nsec)}}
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
