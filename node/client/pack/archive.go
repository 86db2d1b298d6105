package pack

import (
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

// kinds lists the archive formats by their magic bytes. File names are not reliable, because servers rename files.
var kinds = []struct {
	magic string
	name  string
	open  func(io.Reader) (io.Reader, error) // the tar archive in it
}{
	{"\x1f\x8b", "gzip", func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }},
	{"BZh", "bzip2", func(r io.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }},
	{"\x28\xb5\x2f\xfd", "zstd", func(r io.Reader) (io.Reader, error) {
		d, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<20))
		if err != nil {
			return nil, err
		}
		return d.IOReadCloser(), nil
	}},
	{"\xfd7zXZ\x00", "xz", func(io.Reader) (io.Reader, error) {
		return nil, errors.New("archives with xz cannot be read; unpack the archive, or compress it with zstd or gzip instead")
	}},
	{"", "tar", func(r io.Reader) (io.Reader, error) { return r, nil }},
}

// Package unpacks a package's archive into dir. The archive is zip or tar: plain, gzip, bzip2 or zstd. The files belong
// to the caller, and keep only their read, write and execute bits.
func Package(file, dir string) error { return PackageFiles(file, dir, "") }

// PackageFiles is like Package, but unpacks only the files whose names end in suffix.
func PackageFiles(file, dir, suffix string) error {
	if err := os.Chmod(dir, 0o755); err != nil { // an archive need not have the directory itself
		return err
	}
	return onDisk(dir, func(root target) error { return unpackPackage(file, root, suffix) })
}

// StagePackage is like Package, but does not depend on what this machine's file system can hold.
func StagePackage(file string, to *upload.Stage) error { return unpackPackage(file, to, "") }

func unpackPackage(file string, root target, suffix string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	r := bufio.NewReader(f)
	begin, err := r.Peek(8)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return unpack(root, maxBytes, func(u *Unpacker) error {
		u.suffix = suffix
		if bytes.HasPrefix(begin, []byte("PK")) {
			return u.zip(f, info.Size())
		}
		for _, k := range kinds {
			if !bytes.HasPrefix(begin, []byte(k.magic)) {
				continue
			}
			plain, err := k.open(r)
			if err != nil {
				return err
			}
			if err = filecopy.EachEntry(plain, u.tarEntry); err == nil && u.entries == 0 {
				err = fmt.Errorf("the archive (%s) is empty", k.name)
			}
			return err
		}
		return nil // not reached: the last kind matches everything
	})
}

func (u *Unpacker) zip(r io.ReaderAt, size int64) error {
	z, err := zip.NewReader(r, size)
	if err != nil {
		return fmt.Errorf("read the archive: %w", err)
	}
	for _, f := range z.File {
		if err := u.zipped(f); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	return nil
}

func (u *Unpacker) zipped(f *zip.File) error {
	if strings.ContainsRune(f.Name, '\\') {
		return errors.New("the entry's name has a backslash")
	}
	mode := f.Mode()
	e := entry{name: clean(f.Name), mode: mode.Perm(), time: f.Modified}
	if mode.IsDir() {
		e.mode = cmp.Or(e.mode, 0o755)
		return u.directory(e)
	}
	content, err := f.Open()
	if err != nil {
		return err
	}
	defer content.Close()
	switch {
	case mode.Type() == fs.ModeSymlink:
		to, err := io.ReadAll(io.LimitReader(content, 4096))
		if err != nil {
			return err
		}
		return u.link(e, func() error { return u.root.Symlink(string(to), e.name) })
	case !mode.IsRegular():
		return errors.New("the entry is neither a file nor a directory nor a link")
	case e.mode == 0: // made on a system without modes
		e.mode = 0o644
	}
	return u.file(e, content)
}
