package oci

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// maxSymlinkHops is how many symbolic links the kernel follows in one path.
const maxSymlinkHops = 40

// resolveMountPointSymlinks gives the runtime mount points without symbolic links, and refuses the paths with which an image could mislead
// a runtime. It needs the mount namespace in which the root and the binds are staged.
func resolveMountPointSymlinks(s *specs.Spec) error {
	files := containerMounts{bindMount(s.Root.Path, "/")}
	for i, m := range s.Mounts {
		resolved, err := files.resolveSymlinks(m.Destination)
		if err != nil {
			return err
		}
		if err := confine.CheckMountPoint(m.Destination, resolved); err != nil {
			return err
		}
		s.Mounts[i].Destination = resolved
		files = append(files, s.Mounts[i])
	}
	dir, err := files.resolveSymlinks(s.Process.Cwd)
	if err == nil && mayEscapeContainerRoot(dir) {
		return fmt.Errorf("the working directory %s leads to %.200q, which may be outside the container; choose another working directory", s.Process.Cwd, dir)
	}
	return err
}

// mayEscapeContainerRoot reports whether a path is in /proc or /dev/fd, whose links can lead to the runtime's open files outside the container.
func mayEscapeContainerRoot(name string) bool {
	return strings.HasPrefix(name, "/proc/") || strings.HasPrefix(name+"/", "/dev/fd/")
}

// containerMounts lists, in order, the mounts that the runtime has made so far.
type containerMounts []specs.Mount

// resolveSymlinks follows the links in a path as the container would, up to a place that mayEscapeContainerRoot. The path need not exist.
func (f containerMounts) resolveSymlinks(name string) (string, error) {
	resolved, rest := "/", strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(resolved, rest[0])
		rest = rest[1:]
		if mayEscapeContainerRoot(next) {
			return strings.Join(append([]string{next}, rest...), "/"), nil
		}
		target := f.symlinkTarget(next)
		if target == "" {
			resolved = next
			continue
		}
		links++
		if links > maxSymlinkHops {
			return "", fmt.Errorf("the path %s has too many symbolic links in the image", name)
		}
		if path.IsAbs(target) {
			resolved = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return resolved, nil
}

// symlinkTarget returns the target of the symbolic link at a path whose directory is resolved, or "".
func (f containerMounts) symlinkTarget(name string) string {
	for _, m := range slices.Backward(f) {
		below, isInside := strings.CutPrefix(name+"/", strings.TrimSuffix(m.Destination, "/")+"/")
		if !isInside {
			continue
		}
		if m.Type != bindMountType {
			return ""
		}
		target, _ := os.Readlink(path.Join(m.Source, below)) // usually the path is not a link, or is missing
		return target
	}
	return ""
}
