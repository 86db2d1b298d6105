package confine

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/storepath"
)

// Closures returns the directories of Nix store paths that these packages contain.
func Closures(packages ...string) (dirs []string) {
	for _, pkg := range packages {
		dir := filepath.Join(pkg, storepath.InPackage)
		if info, err := os.Lstat(dir); pkg != "" && err == nil && info.IsDir() {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// EnterClosures moves the calling thread permanently into a mount namespace in which the Nix closures are mounted at /nix/store.
func EnterClosures(dirs []string) error {
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("mount %s: the agent is not root, or may not mount file systems: %w", storepath.Dir, err)
	}
	return View{Closures: dirs}.mount()
}

// mountNixStore mounts a read-only union of the Nix closures and the machine's own Nix store, which on NixOS even /bin/sh needs.
func mountNixStore(at string, closures []string) error {
	defer unix.Umask(unix.Umask(0o022)) // the umask is private to this thread
	if _, err := os.Stat(at); errors.Is(err, fs.ErrNotExist) {
		if err := remountRootWithDir(at); err != nil {
			return err
		}
	}
	layers := []string{at}
	for _, dir := range append(slices.Clone(closures), at) {
		fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open %q: %w", dir, err)
		}
		defer unix.Close(fd)
		layers = append(layers, fmt.Sprintf("/proc/thread-self/fd/%d", fd))
	}
	if err := mountEmpty(at); err != nil {
		return err
	}
	if err := os.Symlink("/", filepath.Join(at, storepath.RootLink)); err != nil {
		return err
	}
	return os.NewSyscallError("mount an overlay", unix.Mount("overlay", at, "overlay", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, "lowerdir="+strings.Join(layers, ":")))
}

func mountEmpty(at string) error {
	return os.NewSyscallError("mount a tmpfs", unix.Mount("tmpfs", at, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0755"))
}

// remountRootWithDir replaces the namespace's root with a copy that also contains dir, so that dir need not exist on the machine.
func remountRootWithDir(dir string) error {
	const scratch = "/proc" // any directory can serve as the scratch mount point, once its mount is cloned
	entries, err := os.ReadDir("/")
	if err != nil {
		return err
	}
	var pieces []piece
	links := map[string]string{}
	for _, e := range entries {
		path := "/" + e.Name()
		if strings.HasPrefix(dir, path+"/") {
			continue
		}
		if target, err := os.Readlink(path); err == nil {
			links[scratch+path] = target
			continue
		}
		fd, err := clone(path, true, &unix.MountAttr{})
		if errors.Is(err, fs.ErrNotExist) { // the entry was removed since the directory was read
			continue
		} else if err != nil {
			return err
		}
		defer unix.Close(fd)
		pieces = append(pieces, piece{fd: fd, at: scratch + path})
	}
	if err := mountEmpty(scratch); err != nil {
		return err
	}
	err = os.MkdirAll(scratch+dir, 0o755)
	for path, target := range links {
		err = cmp.Or(err, os.Symlink(target, path))
	}
	for _, p := range pieces {
		err = cmp.Or(err, p.makePlace(), p.attach(User{}))
	}
	// Make the new root read-only, because a file created there would be lost when the mount namespace ends.
	if err = cmp.Or(err, unix.Mount("", scratch, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")); err != nil {
		return err
	}
	return pivot(scratch)
}
