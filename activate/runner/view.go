package runner

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// View is the files that a program sees in addition to the operating system's programs. Each is at its usual path.
type View struct {
	Read  []string // files and directories, with all below
	Write []string // the same, to be changed too
	// Sockets are shown only if they are sockets, so a model may name them.
	Sockets []string
	// Lent maps paths in the view to read-only directories that a service has named. Their real paths must contain no link.
	Lent map[string]string
}

// system is the files that the operating system's programs need. It has only public files of /etc, because the program may run as root.
var system = []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/opt", "/nix/store", "/gnu/store",
	"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom",
	"/etc/alternatives", "/etc/ld.so.cache", "/etc/ld.so.conf", "/etc/ld.so.conf.d", "/etc/localtime", "/etc/passwd", "/etc/group",
	"/etc/nsswitch.conf", "/etc/hosts", "/etc/host.conf", "/etc/gai.conf", "/etc/resolv.conf", "/etc/services", "/etc/protocols",
	"/etc/ssl/certs", "/etc/ssl/openssl.cnf", "/etc/ca-certificates", "/etc/pki/tls/certs"}

// scratch is where the view is built, in a mount namespace that only the program has.
const scratch = "/etc"

// with returns the view plus a program, its directories, and the lib and share directories beside them.
func (v *View) with(program string, dirs []string) *View {
	if v == nil {
		return nil
	}
	all := View{Read: append(slices.Clone(v.Read), program), Write: v.Write, Sockets: v.Sockets, Lent: v.Lent}
	for _, dir := range dirs {
		beside := []string{dir}
		if filepath.Base(dir) == "bin" {
			for _, name := range []string{"lib", "lib64", "libexec", "share"} {
				beside = append(beside, filepath.Join(filepath.Dir(dir), name))
			}
		}
		for _, path := range beside {
			// A model names dirs, and root mounts them. Below a closed directory, only the program's own installation may be shown.
			if real, err := filepath.EvalSymlinks(path); err == nil && filepath.IsAbs(path) && (reachable(real) || installedWith(program, real)) {
				all.Read = append(all.Read, path)
			}
		}
	}
	return &all
}

// reachable reports whether everybody may pass the directories above a path without links.
func reachable(path string) bool {
	for path != filepath.Dir(path) {
		path = filepath.Dir(path)
		if fi, err := os.Stat(path); err != nil || fi.Mode()&0o001 == 0 {
			return false
		}
	}
	return true
}

// installedWith reports whether a path without links is the program's directory, or lies beside its bin.
func installedWith(program, path string) bool {
	dir, err := filepath.EvalSymlinks(filepath.Dir(program))
	return err == nil && (path == dir || filepath.Base(dir) == "bin" && filepath.Dir(path) == filepath.Dir(dir))
}

// enter applies the view to the calling thread's children, and keeps them from gaining privileges. It returns the
// capabilities that they need to reach the view's files.
func (v *View) enter(program string) (need []uintptr, err error) {
	if os.Geteuid() != 0 {
		return nil, nil // service and agent are one user, and may read the same
	}
	if err := v.mount(); errors.Is(err, unix.EPERM) {
		need = []uintptr{passingCapability()} // the directories above are the agent's alone
		// Otherwise access(2) ignores that capability, and git takes its files for unreadable. The exec still drops all others.
		_ = unix.Prctl(unix.PR_SET_SECUREBITS, secureNoSetuidFixup, 0, 0, 0)
		if err := v.restrict(); err != nil {
			return nil, fmt.Errorf("restrict a helper program to its files: the agent may not mount file systems, and the kernel has no Landlock: %w", err)
		}
	} else if err != nil {
		return nil, fmt.Errorf("restrict a helper program to its files: %w", err)
	} else if err := mountRestrictedProc(program); err != nil {
		return nil, fmt.Errorf("mount /proc for a helper program: %w", err)
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	for c := range uintptr(unix.CAP_LAST_CAP + 1) { // root without capabilities is one more user
		if !slices.Contains(need, c) {
			_ = unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0) // EINVAL: this kernel has fewer
		}
	}
	return need, nil
}

// secureNoSetuidFixup is SECBIT_NO_SETUID_FIXUP of capabilities(7).
const secureNoSetuidFixup = 1 << 2

// passingCapability returns the capability by which a helper passes closed directories. Docker gives root only the wider of
// the two that can. Landlock keeps that one from other files too, once it can forbid truncation.
func passingCapability() uintptr {
	hasNarrow, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_DAC_READ_SEARCH, 0, 0, 0)
	if version, _ := landlockVersion(); hasNarrow == 0 && version >= landlockTruncates {
		return unix.CAP_DAC_OVERRIDE
	}
	return unix.CAP_DAC_READ_SEARCH
}

// piece is one part of a view: a detached mount, or a symbolic link.
type piece struct {
	path string
	fd   int
	dir  bool
	link string
}

// mount makes the view the root of the calling thread.
func (v *View) mount() error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	unix.Umask(0o022) // the thread's own from here on
	// Unmounts on the machine have effect here too, so that a long dump keeps no disk busy.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return err
	}
	pieces, err := v.pieces()
	defer func() {
		for _, p := range pieces {
			if p.link == "" {
				unix.Close(p.fd)
			}
		}
	}()
	if err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", scratch, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "size=256m,mode=0755"); err != nil {
		return err
	}
	if err := errors.Join(os.Mkdir(scratch+"/tmp", 0o777), os.Chmod(scratch+"/tmp", 0o777|fs.ModeSticky)); err != nil {
		return err
	}
	for _, p := range pieces {
		if err := p.attach(scratch); err != nil {
			return fmt.Errorf("%s: %w", p.path, err)
		}
	}
	if err := unix.Chroot(scratch); err != nil {
		return err
	}
	return unix.Chdir("/")
}

// pieces clones the mounts of the view before anything covers them. Parents come before their children.
func (v *View) pieces() (all []piece, err error) {
	for _, path := range system {
		p, err := take(path, strings.HasPrefix(path, "/dev/"), true)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return all, err
		}
		all = append(all, p)
	}
	for _, path := range slices.Concat(v.Read, v.Write) {
		if !filepath.IsAbs(path) {
			return all, fmt.Errorf("%q is not absolute", path)
		}
		p, err := take(path, false, !slices.Contains(v.Write, path))
		if err != nil {
			return all, err
		}
		if p.link == "" { // a link of the system is there already, and has no descriptor
			all = append(all, p)
		}
	}
	for at, real := range v.Lent {
		fd, err := unix.Openat2(unix.AT_FDCWD, real, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
		if err != nil {
			return all, &fs.PathError{Op: "show", Path: real, Err: err}
		}
		p, err := take(fmt.Sprintf("/proc/thread-self/fd/%d", fd), false, true)
		unix.Close(fd)
		if err != nil {
			return all, err
		}
		p.path = filepath.Clean(at)
		all = append(all, p)
	}
	for _, path := range v.Sockets {
		p, err := take(path, false, true)
		if err != nil || p.link != "" {
			continue // the program reports that it cannot connect
		}
		var st unix.Stat_t // of the mount, for the path may lead elsewhere by now
		if unix.Fstat(p.fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFSOCK {
			unix.Close(p.fd)
			continue
		}
		all = append(all, p)
	}
	slices.SortStableFunc(all, func(a, b piece) int { return strings.Compare(a.path, b.path) })
	return all, nil
}

// take clones what is mounted at path, and below. A directory of the system that is a link, as /bin, stays one.
func take(path string, device, readOnly bool) (piece, error) {
	p := piece{path: filepath.Clean(path)}
	if slices.Contains(system, path) && filepath.Dir(path) == "/" {
		if to, err := os.Readlink(path); err == nil {
			p.link = to
			return p, nil
		}
	}
	fi, err := os.Stat(path)
	if err != nil {
		return p, err
	}
	p.dir = fi.IsDir()
	if p.fd, err = unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE); err != nil {
		return p, &fs.PathError{Op: "show", Path: path, Err: err}
	}
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSUID}
	if !device {
		attr.Attr_set |= unix.MOUNT_ATTR_NODEV
	}
	if readOnly {
		attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	err = unix.MountSetattr(p.fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr)
	if err != nil && !errors.Is(err, unix.ENOSYS) { // before Linux 5.12 the owner's rights must do
		unix.Close(p.fd)
		return p, &fs.PathError{Op: "protect", Path: path, Err: err}
	}
	return p, nil
}

// attach puts the piece in its place below root. If it is there already, a directory above shows it.
func (p piece) attach(root string) error {
	at := root + p.path
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return err
	}
	if p.link != "" {
		return os.Symlink(p.link, at)
	}
	if _, err := os.Stat(at); errors.Is(err, fs.ErrNotExist) {
		if p.dir {
			err = os.Mkdir(at, 0o755)
		} else {
			err = os.WriteFile(at, nil, 0o444)
		}
		if err != nil {
			return err
		}
	}
	return unix.MoveMount(p.fd, "", unix.AT_FDCWD, at, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// The rights that Landlock can forbid, by the version of the kernel's interface.
const (
	mayRead  = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_READ_DIR
	ofFiles  = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_WRITE_FILE | unix.LANDLOCK_ACCESS_FS_TRUNCATE
	original = 1<<13 - 1
)

// landlockTruncates is the first version of Landlock that can forbid truncation. Linux 6.2 has it.
const landlockTruncates = 3

var landlockVersion = sync.OnceValues(func() (int, error) {
	v, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, 1)
	if errno != 0 {
		return 0, errno
	}
	return int(v), nil
})

// restrict uses Landlock to deny the calling thread all files outside the view; only their names stay visible. It
// replaces mount where a root agent may not mount, as in most containers.
func (v *View) restrict() error {
	version, err := landlockVersion()
	if err != nil {
		return err
	}
	handled := uint64(original)
	if version >= 2 {
		handled |= unix.LANDLOCK_ACCESS_FS_REFER
	}
	if version >= landlockTruncates {
		handled |= unix.LANDLOCK_ACCESS_FS_TRUNCATE
	}
	return landlock(handled, func(set int) error {
		for _, path := range slices.Concat(system, v.Read, v.Write, slices.Collect(maps.Values(v.Lent))) {
			access := uint64(mayRead)
			if slices.Contains(v.Write, path) || strings.HasPrefix(path, "/dev/") {
				access = handled
			}
			if err := allow(set, path, access&handled); err != nil && !(errors.Is(err, fs.ErrNotExist) && slices.Contains(system, path)) {
				return fmt.Errorf("allow %s: %w", path, err)
			}
		}
		return nil
	})
}

// landlock denies the calling thread the handled rights, except where rules allows them.
func landlock(handled uint64, rules func(set int) error) error {
	attr := unix.LandlockRulesetAttr{Handled_access_fs: handled}
	set, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr.Handled_access_fs), 0)
	if errno != 0 {
		return errno
	}
	defer unix.Close(int(set))
	if err := rules(int(set)); err != nil {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, set, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

func allow(set int, path string, access uint64) error {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		access &= ofFiles
	}
	rule := struct { // packed, unlike the struct of x/sys
		access uint64
		fd     int32
	}{access, int32(fd)}
	if _, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, uintptr(set), unix.LANDLOCK_RULE_PATH_BENEATH, uintptr(unsafe.Pointer(&rule)), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}
