//go:build !linux

package intake

import (
	"archive/tar"
	"io/fs"
	"runtime"
)

// hasOwners is false because on this OS containers run in a virtual machine, and see different file owners than the disk has.
const hasOwners = false

func modeOf(h *tar.Header) int64 {
	if runtime.GOOS == "windows" { // Windows has no execute bits, so any file may be a program
		return 0o755
	}
	return h.Mode
}

func inodeOf(info fs.FileInfo) inode    { return inode{room: info.Size()} }
func openForWriting() map[fileID]string { return nil }
