package compose

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// gitTrackedFiles returns the slash-separated relative paths of the files below dir that git tracks.
func gitTrackedFiles(ctx context.Context, dir string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "git", "-c", "core.fsmonitor=false", "ls-files", "-z", "--cached", "--recurse-submodules")
	cmd.Dir = dir
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(entry string) bool { // inside a git hook, these variables would make git treat dir as the repository's root
		name, _, _ := strings.Cut(entry, "=")
		return name == "GIT_DIR" || name == "GIT_WORK_TREE" || name == "GIT_INDEX_FILE"
	})
	out, err := cmd.Output()
	if err != nil {
		return nil, errors.New("git does not say which of them belong to the project")
	}
	names := strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
	return slices.Compact(names), nil // remove duplicates: git lists a file with a merge conflict three times
}

// withFileOrSymlink calls use with the named file or symlink in dir. It never follows a symlink out of dir.
func withFileOrSymlink(dir, name string, use func(info fs.FileInfo, link string, content io.Reader) error) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	name = filepath.FromSlash(name)
	info, err := root.Lstat(name)
	switch {
	case err != nil:
		return err
	case info.Mode()&fs.ModeSymlink != 0:
		link, err := root.Readlink(name)
		if err != nil {
			return err
		}
		return use(info, filepath.ToSlash(link), strings.NewReader(""))
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", name)
	}
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(info, "", f)
}

func fileDigest(dir, name string) (digest string, info fs.FileInfo, err error) {
	err = withFileOrSymlink(dir, name, func(found fs.FileInfo, link string, content io.Reader) error {
		sum := sha256.New()
		if _, err := io.Copy(sum, io.MultiReader(strings.NewReader(link+"\x00"), content)); err != nil {
			return err
		}
		digest, info = fmt.Sprintf("%.6x", sum.Sum(nil)), found
		return nil
	})
	return digest, info, err
}

// PackEdits writes edited files as a tar archive to be unpacked at their Target. All edits must have the same Service and Target.
func PackEdits(w io.Writer, edits []Edit) error {
	out := tar.NewWriter(w)
	for _, e := range edits {
		err := withFileOrSymlink(e.dir, e.name, func(info fs.FileInfo, link string, content io.Reader) error {
			h := &tar.Header{Typeflag: tar.TypeReg, Name: e.pathInTarget, Size: info.Size(), Mode: int64(info.Mode().Perm()), ModTime: info.ModTime().Truncate(time.Second)}
			if link != "" {
				h.Typeflag, h.Linkname, h.Size = tar.TypeSymlink, link, 0
			}
			if err := out.WriteHeader(h); err != nil {
				return err
			}
			_, err := io.CopyN(out, content, h.Size)
			return err
		})
		if err != nil {
			return fmt.Errorf("read %s: %w", e.Shown, err)
		}
	}
	return out.Close()
}
