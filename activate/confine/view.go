package confine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// View is how a process sees the machine's files: as they are, but for these.
type View struct {
	// Tmp is the directory that it has in the place of /tmp and /var/tmp, where names can be guessed and others may wait for them.
	Tmp string
	// Keep are directories that it needs, should they be below one of those two.
	Keep []string
}

// shared are the directories in which everybody writes.
var shared = []string{"/tmp", "/var/tmp"}

// CanView reports whether this process may give others a view: root may, but for some containers.
func CanView() bool {
	return os.Geteuid() == 0 && onOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
			return err
		}
		return errors.Join(unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""), unix.Mount(shared[0], shared[0], "", unix.MS_BIND, ""))
	}) == nil
}

// Enter gives the view to the calling thread, and to what it forks, until leave is called. The thread shares its root with no other.
func (v View) Enter() (leave func(), err error) {
	leave, err = visit(func() error { return os.NewSyscallError("unshare", unix.Unshare(unix.CLONE_NEWNS)) })
	if err != nil {
		return nil, err
	}
	if err := v.mount(); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// onOwnThread calls f on a thread that ends with it, and with it all that f has changed of its own view.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked
		done <- f()
	}()
	return <-done
}

func (v View) mount() error {
	if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("keep mounts to the service: %w", err)
	}
	tmp, err := unix.Open(v.Tmp, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %q: %w", v.Tmp, err)
	}
	defer unix.Close(tmp)
	kept, err := v.open()
	defer func() {
		for _, fd := range kept {
			unix.Close(fd)
		}
	}()
	if err != nil {
		return err
	}
	for _, dir := range shared {
		if err := bind(tmp, dir); err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
	}
	for path, fd := range kept {
		if err := makePlace(path); err != nil {
			return err
		}
		if err := bind(fd, path); err != nil {
			return err
		}
	}
	// Of processes, each user sees his own: others may have secrets among their arguments. Some containers do not allow it.
	_ = unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "hidepid=invisible")
	return nil
}

// makePlace makes a directory below a shared one. That is the service's by now, so no link in it may lead out.
func makePlace(path string) error {
	top := shared[slices.IndexFunc(shared, func(dir string) bool { return strings.HasPrefix(path, dir+"/") })]
	root, err := os.OpenRoot(top)
	if err != nil {
		return err
	}
	defer root.Close()
	return root.MkdirAll(path[len(top)+1:], 0o755)
}

// open opens what is to be kept, by its path. A path may lead to its directory by a link, and either may be covered.
func (v View) open() (map[string]int, error) {
	kept := map[string]int{}
	for _, dir := range v.Keep {
		real, err := filepath.EvalSymlinks(dir)
		if err != nil {
			return kept, err
		}
		for _, path := range []string{dir, real} {
			if _, known := kept[path]; known || !covered(path) {
				continue
			}
			fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
			if err != nil {
				return kept, fmt.Errorf("open %q: %w", path, err)
			}
			kept[path] = fd
		}
	}
	return kept, nil
}

func covered(path string) bool {
	return slices.ContainsFunc(shared, func(dir string) bool { return strings.HasPrefix(path, dir+"/") })
}

func bind(fd int, at string) error {
	if err := unix.Mount(fmt.Sprintf("/proc/thread-self/fd/%d", fd), at, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("mount a directory of the service at %s: %w", at, err)
	}
	return nil
}
