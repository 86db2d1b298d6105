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

// trackedByGit returns the files below a directory that git tracks, with slashes.
func trackedByGit(ctx context.Context, dir string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "git", "-c", "core.fsmonitor=false", "ls-files", "-z", "--cached", "--recurse-submodules")
	cmd.Dir = dir
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(entry string) bool { // in a hook, these would make dir the top of the repository
		name, _, _ := strings.Cut(entry, "=")
		return name == "GIT_DIR" || name == "GIT_WORK_TREE" || name == "GIT_INDEX_FILE"
	})
	out, err := cmd.Output()
	if err != nil {
		return nil, errors.New("git does not say which of them belong to the project")
	}
	names := strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
	return slices.Compact(names), nil // a file with a merge conflict is listed three times
}

// withEntry calls use with a file or a link of a directory. It follows no link out of the directory.
func withEntry(dir, name string, use func(info fs.FileInfo, link string, content io.Reader) error) error {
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

func digestOf(dir, name string) (digest string, info fs.FileInfo, err error) {
	err = withEntry(dir, name, func(found fs.FileInfo, link string, content io.Reader) error {
		sum := sha256.New()
		if _, err := io.Copy(sum, io.MultiReader(strings.NewReader(link+"\x00"), content)); err != nil {
			return err
		}
		digest, info = fmt.Sprintf("%.6x", sum.Sum(nil)), found
		return nil
	})
	return digest, info, err
}

// PackEdits writes edits of one Service and Target as a tar archive for that directory.
func PackEdits(w io.Writer, edits []Edit) error {
	out := tar.NewWriter(w)
	for _, e := range edits {
		err := withEntry(e.dir, e.name, func(info fs.FileInfo, link string, content io.Reader) error {
			h := &tar.Header{Typeflag: tar.TypeReg, Name: e.below, Size: info.Size(), Mode: int64(info.Mode().Perm()), ModTime: info.ModTime().Truncate(time.Second)}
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
