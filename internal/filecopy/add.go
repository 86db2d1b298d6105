package filecopy

import (
	"archive/tar"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"time"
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
		if err := root.Mkdir(file, 0o700); err != nil {
			return err
		}
		return withOpen(root, file, func(dir *os.File) error { return own(dir, h, fs.ModePerm|fs.ModeSetgid|fs.ModeSticky) })
	case tar.TypeSymlink:
		if err := root.Symlink(h.Linkname, file); err != nil || os.Geteuid() != 0 {
			return err
		}
		return root.Lchown(file, h.Uid, h.Gid)
	case tar.TypeReg, tar.TypeGNUSparse:
		return addRegular(root, file, h, content)
	}
	return errSpecial
}

func addRegular(root *os.Root, file string, h *tar.Header, content io.Reader) error {
	temp := path.Join(path.Dir(file), ".isonomia-cp-"+rand.Text())
	f, err := root.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = root.Remove(temp) }()
	defer f.Close()
	if _, err := io.Copy(f, content); err != nil {
		return err
	}
	if err := own(f, h, fs.ModePerm); err != nil {
		return err
	}
	_ = root.Chtimes(temp, time.Time{}, h.ModTime) // not every file system can
	if err := f.Sync(); err != nil {
		return err
	}
	return root.Link(temp, file) // unlike a rename, it fails if the name is taken
}

func own(f *os.File, h *tar.Header, bits fs.FileMode) error {
	if os.Geteuid() == 0 {
		if err := f.Chown(h.Uid, h.Gid); err != nil {
			return err
		}
	}
	return f.Chmod(h.FileInfo().Mode() & bits)
}

// withOpen opens a directory.
func withOpen(root *os.Root, dir string, use func(*os.File) error) error {
	f, err := root.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}
