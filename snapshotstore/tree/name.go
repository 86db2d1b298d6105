package tree

import (
	"fmt"
	"strings"
)

// CheckName returns an error unless name is a valid single path component. Names are bytes and need not be UTF-8.
func CheckName(name string) error {
	switch {
	case name == "", name == ".", name == "..":
		return fmt.Errorf("%w %q", ErrBadName, name)
	case len(name) > maxName:
		return fmt.Errorf("%w: %d bytes, at most %d", ErrBadName, len(name), maxName)
	case strings.ContainsAny(name, "/\x00"):
		return fmt.Errorf("%w %q", ErrBadName, name)
	}
	return nil
}

// CheckTarget returns an error if a symlink in a package could lead out of the tree. depth is the number of directories
// between the root and the symlink.
//
// ".." is allowed only at the beginning, where it starts from a real directory. After a name, it could start from the
// target of another symlink, which may be nearer to the root.
func CheckTarget(target string, depth int) error {
	switch {
	case !GoodTarget(target):
		return fmt.Errorf("the target of a symlink is empty, is too long or contains a NUL byte: %w", ErrBadName)
	case target[0] == '/':
		return fmt.Errorf("%w: to %q: a package must contain all its files, so replace the link with a copy (as python3 -m venv --copies does) or make the link relative", ErrSymlinkAbsolute, target)
	}
	up, down := 0, false
	for part := range strings.SplitSeq(target, "/") {
		switch part {
		case "", ".":
		case "..":
			if up++; down || up > depth {
				return fmt.Errorf("%w: to %q: a package must contain all its files, so replace the link with a copy", ErrSymlinkEscapes, target)
			}
		default:
			down = true
		}
	}
	return nil
}

// GoodTarget reports whether the kernel accepts a string as the target of a symlink. Snapshots keep any such target,
// because the store never follows symlinks.
func GoodTarget(target string) bool {
	return target != "" && len(target) <= MaxTarget && !strings.Contains(target, "\x00")
}

// GoodPath reports whether a path is relative to the root and consists of good names.
func GoodPath(p string) bool {
	if len(p) > maxLinkPath {
		return false
	}
	for name := range strings.SplitSeq(p, "/") {
		if CheckName(name) != nil {
			return false
		}
	}
	return true
}

// Join appends one name to a path. Unlike path.Join, it does not clean the result.
func Join(dir, name string) string {
	if dir == "." {
		return name
	}
	return dir + "/" + name
}
