package confine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/model/storepath"
)

// View is the machine's file system with a private /tmp, /var/tmp and /proc.
type View struct {
	// Tmp is mounted at /tmp and /var/tmp, unless it is "". In the shared ones, another user could guess a file name and create it first.
	Tmp string
	// Keep are directories that stay visible even if they are below /tmp or /var/tmp.
	Keep []string
	// Closures are directories with store paths, which appear in /nix/store.
	Closures []string
}

// shared are the directories in which everybody writes.
var shared = []string{"/tmp", "/var/tmp"}

// CanView reports whether this process may create mount namespaces. Root may, except in some containers. If the test meets a transient
// error, the answer is yes.
func CanView() bool { return os.Geteuid() == 0 && !feature.IsLack(testMounts()) }

var testMounts = feature.Once(func() error {
	return ownthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
			return feature.NamespaceError(err)
		}
		if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
			return err
		}
		return unix.Mount(shared[0], shared[0], "", unix.MS_BIND, "")
	})
})

// Enter gives the view to the calling thread, and so to its children, until leave is called. The thread must have unshared CLONE_FS.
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

func (v View) mount() error {
	if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("isolate the mounts of the service: %w", err)
	}
	if len(v.Closures) > 0 {
		if err := mountNixStore(storepath.Dir, v.Closures); err != nil {
			return fmt.Errorf("mount %s for the service: %w", storepath.Dir, err)
		}
	}
	if v.Tmp == "" {
		return nil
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
	// Hide the processes of other users, whose arguments may contain secrets. Some containers do not allow this.
	_ = unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "hidepid=invisible")
	return nil
}

// makePlace creates a mount point below /tmp or /var/tmp. Those belong to the service by now, so it follows no link out of them.
func makePlace(path string) error {
	top := shared[slices.IndexFunc(shared, func(dir string) bool { return strings.HasPrefix(path, dir+"/") })]
	root, err := os.OpenRoot(top)
	if err != nil {
		return err
	}
	defer root.Close()
	return root.MkdirAll(path[len(top)+1:], 0o755)
}

// open opens the directories in Keep that the mounts will cover, under their given and their resolved paths.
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
