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

// maxLinks is how many symbolic links the kernel follows in one path.
const maxLinks = 40

// resolveLinks gives the runtime mount points without symbolic links, and refuses the paths with which an image could mislead
// a runtime. It needs the mount namespace in which the root and the binds are staged.
func resolveLinks(s *specs.Spec) error {
	files := containerFiles{bind(s.Root.Path, "/")}
	for i, m := range s.Mounts {
		resolved, err := files.resolve(m.Destination)
		if err != nil {
			return err
		}
		if err := confine.CheckMountPoint(m.Destination, resolved); err != nil {
			return err
		}
		s.Mounts[i].Destination = resolved
		files = append(files, s.Mounts[i])
	}
	dir, err := files.resolve(s.Process.Cwd)
	if err == nil && mayLeadOutside(dir) {
		return fmt.Errorf("the working directory %s leads to %.200q, which may be outside the container; choose another working directory", s.Process.Cwd, dir)
	}
	return err
}

// mayLeadOutside reports whether a path is in /proc or /dev/fd, whose links can lead to the runtime's open files outside the container.
func mayLeadOutside(name string) bool {
	return strings.HasPrefix(name, "/proc/") || strings.HasPrefix(name+"/", "/dev/fd/")
}

// containerFiles lists, in order, the mounts that the runtime has made so far.
type containerFiles []specs.Mount

// resolve follows the links in a path as the container would, up to a place that mayLeadOutside. The path need not exist.
func (f containerFiles) resolve(name string) (string, error) {
	resolved, rest := "/", strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(resolved, rest[0])
		rest = rest[1:]
		if mayLeadOutside(next) {
			return strings.Join(append([]string{next}, rest...), "/"), nil
		}
		target := f.linkAt(next)
		if target == "" {
			resolved = next
			continue
		}
		links++
		if links > maxLinks {
			return "", fmt.Errorf("the path %s has too many symbolic links in the image", name)
		}
		if path.IsAbs(target) {
			resolved = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return resolved, nil
}

// linkAt returns the target of the symbolic link at a path whose directory is resolved, or "".
func (f containerFiles) linkAt(name string) string {
	for _, m := range slices.Backward(f) {
		below, isInside := strings.CutPrefix(name+"/", strings.TrimSuffix(m.Destination, "/")+"/")
		if !isInside {
			continue
		}
		if m.Type != bindType {
			return ""
		}
		target, _ := os.Readlink(path.Join(m.Source, below)) // usually the path is not a link, or is missing
		return target
	}
	return ""
}
