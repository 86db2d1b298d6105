package intake

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

const hasOwners = true

func modeOf(h *tar.Header) int64 { return h.Mode }

func inodeOf(info fs.FileInfo) inode {
	const blockSize = 512
	st := info.Sys().(*syscall.Stat_t)
	return inode{file: fileID{st.Dev, st.Ino}, changed: st.Ctim.Nano(), room: st.Blocks * blockSize}
}

// openForWriting maps each regular file that is open for writing to a process that has it open. This detects even an idle database, whose files do
// not change. Only root sees other users' processes.
func openForWriting() map[fileID]string {
	writers := map[fileID]string{}
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, fd := range descriptors {
		if link, err := os.Lstat(fd); err != nil || link.Mode()&0o200 == 0 {
			continue
		}
		var st unix.Statx_t // use cached attributes, since a network file server may hang
		if unix.Statx(unix.AT_FDCWD, fd, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_INO, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG {
			process := filepath.Dir(filepath.Dir(fd))
			name, _ := os.ReadFile(filepath.Join(process, "comm")) // the error is ignored, because the process may have exited meanwhile
			writers[fileID{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino}] = fmt.Sprintf("%s (process %s)", bytes.TrimSpace(name), filepath.Base(process))
		}
	}
	return writers
}
