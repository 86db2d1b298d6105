package bigtemp

import "syscall"

// These are TMPFS_MAGIC and W_OK. Package unix has them, but clients must build without it.
const (
	tmpfsMagic      = 0x01021994
	accessModeWrite = 2
)

func isInMemory(dir string) bool {
	var fs syscall.Statfs_t
	return syscall.Statfs(dir, &fs) == nil && fs.Type == tmpfsMagic
}

func isWritable(dir string) bool { return syscall.Access(dir, accessModeWrite) == nil }
