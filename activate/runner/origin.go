package runner

import (
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A program may find its libraries relative to itself ($ORIGIN). The dynamic loader then reads /proc/self/exe.

// resolveBinarySymlinks follows the links to a binary, since its libraries lie beside the target. A script keeps its path, by which it
// may decide what to do.
func resolveBinarySymlinks(path string) string {
	target, err := filepath.EvalSymlinks(path)
	if err != nil || target == path {
		return path
	}
	f, err := os.Open(target)
	if err != nil {
		return path
	}
	defer f.Close()
	if magic, _ := io.ReadAll(io.LimitReader(f, 4)); string(magic) != "\x7fELF" {
		return path
	}
	return target
}

// mountRestrictedProc makes /proc in the view that the calling thread has entered. Other processes of the same user must stay hidden,
// because /proc/PID/root leads out of the view. Landlock hides them. Without it, /proc has only the link to the program.
func mountRestrictedProc(program string) error {
	if err := os.MkdirAll("/proc/self", 0o755); err != nil {
		return err
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC | unix.MS_RDONLY
	if version, _ := landlockVersion(); version < 2 || unix.Mount("proc", "/proc", "proc", flags, "hidepid=ptraceable,subset=pid") != nil {
		return os.Symlink(program, "/proc/self/exe")
	}
	return landlock(unix.LANDLOCK_ACCESS_FS_REFER, func(set int) error { return allow(set, "/", unix.LANDLOCK_ACCESS_FS_REFER) })
}
