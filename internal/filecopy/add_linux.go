package filecopy

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"time"

	"golang.org/x/sys/unix"
)

// Add unpacks directories, files and symbolic links into a directory that is in use. Each file appears whole and lasts a power cut.
// It replaces nothing: where a name is taken, the error is fs.ErrExist. Root gives the files their owners, but no set-id bits.
func Add(r io.Reader, root *os.Root) error {
	in := tar.NewReader(r)
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		file := path.Clean(h.Name)
		_ = root.Remove(tempName(file)) // usually there is no such leftover
		if found, err := root.Lstat(file); err == nil && found.IsDir() && h.Typeflag == tar.TypeDir {
			continue
		}
		if err := addEntry(root, file, h, in); err != nil {
			return err
		}
		if err := withOpen(root, path.Dir(file), (*os.File).Sync); err != nil {
			return err
		}
	}
}

func addEntry(root *os.Root, file string, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeDir:
		return addDir(root, file, h)
	case tar.TypeSymlink:
		if err := root.Symlink(h.Linkname, file); err != nil || os.Geteuid() != 0 {
			return err
		}
		return root.Lchown(file, h.Uid, h.Gid)
	case tar.TypeReg, tar.TypeGNUSparse:
		return addRegular(root, file, h, content)
	}
	return errSpecialFile
}

// tempName returns the name under which an entry is made. It is always the same, so that a second Add removes what a crash has left.
func tempName(file string) string {
	return path.Join(path.Dir(file), fmt.Sprintf(".isonomia-cp-%.12x", sha256.Sum256([]byte(path.Base(file)))))
}

// addDir gives a directory its name only once it has its owner.
func addDir(root *os.Root, file string, h *tar.Header) error {
	temp := tempName(file)
	if err := root.Mkdir(temp, 0o755); err != nil { // the temporary directory stays empty
		return err
	}
	defer root.Remove(temp)
	if err := withOpen(root, temp, func(dir *os.File) error { return setOwnerAndMode(dir, h, fs.ModePerm|fs.ModeSetgid|fs.ModeSticky) }); err != nil {
		return err
	}
	return withOpen(root, path.Dir(file), func(dir *os.File) error {
		err := unix.Renameat2(int(dir.Fd()), path.Base(temp), int(dir.Fd()), path.Base(file), unix.RENAME_NOREPLACE)
		if err == unix.EINVAL { // NFS lacks the flag. At worst this replaces an empty directory
			return root.Rename(temp, file)
		}
		return os.NewSyscallError("rename", err)
	})
}

// addRegular writes a file without a name, of which a crash leaves nothing.
func addRegular(root *os.Root, file string, h *tar.Header, content io.Reader) error {
	return withOpen(root, path.Dir(file), func(dir *os.File) error {
		fd, err := unix.Openat(int(dir.Fd()), ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return addNamed(root, file, h, content)
		}
		f := os.NewFile(uintptr(fd), file)
		defer f.Close()
		return fillAndLink(f, dir, h, content)
	})
}

// addNamed is addRegular for a file system on which every file needs a name.
func addNamed(root *os.Root, file string, h *tar.Header, content io.Reader) error {
	temp := tempName(file)
	f, err := root.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer root.Remove(temp)
	defer f.Close()
	return withOpen(root, path.Dir(file), func(dir *os.File) error { return fillAndLink(f, dir, h, content) })
}

// fillAndLink writes a file and then gives it its name in dir. Unlike a rename, that fails if the name is taken.
func fillAndLink(f, dir *os.File, h *tar.Header, content io.Reader) error {
	if _, err := io.Copy(f, content); err != nil {
		return err
	}
	if err := setOwnerAndMode(f, h, fs.ModePerm); err != nil {
		return err
	}
	self := fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	_ = os.Chtimes(self, time.Time{}, h.ModTime) // not every file system supports this
	if err := f.Sync(); err != nil {
		return err
	}
	return os.NewSyscallError("link", unix.Linkat(unix.AT_FDCWD, self, int(dir.Fd()), path.Base(h.Name), unix.AT_SYMLINK_FOLLOW))
}

func setOwnerAndMode(f *os.File, h *tar.Header, bits fs.FileMode) error {
	if os.Geteuid() == 0 {
		if err := f.Chown(h.Uid, h.Gid); err != nil {
			return err
		}
	}
	return f.Chmod(h.FileInfo().Mode() & bits)
}

func withOpen(root *os.Root, dir string, use func(*os.File) error) error {
	f, err := root.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}
