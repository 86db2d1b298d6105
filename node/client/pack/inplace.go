package pack

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
)

type savedImageFS interface {
	fs.FS
	io.Closer
}

// tarFS reads the files of a tar archive without unpacking it, so that unchanged layers cost no I/O.
type tarFS struct {
	io.Closer
	files map[string]tarMember
}

type tarMember struct {
	io.SectionReader
	info fs.FileInfo
}

func (m *tarMember) Stat() (fs.FileInfo, error) { return m.info, nil }
func (*tarMember) Close() error                 { return nil }

// indexTar lists the files in f. It returns false unless f is an uncompressed tar archive of only regular files and directories.
func indexTar(f *os.File) (tarFS, bool) {
	all := tarFS{f, map[string]tarMember{}}
	for t := tar.NewReader(f); ; {
		h, err := t.Next()
		if err != nil {
			return all, errors.Is(err, io.EOF) && len(all.files) > 0
		}
		if h.Typeflag == tar.TypeDir {
			continue
		}
		at, err := f.Seek(0, io.SeekCurrent)
		sparse := h.PAXRecords["GNU.sparse.major"]+h.PAXRecords["GNU.sparse.map"] != ""
		if err != nil || h.Typeflag != tar.TypeReg || sparse || len(all.files) >= maxEntries {
			return all, false
		}
		all.files[path.Clean(h.Name)] = tarMember{*io.NewSectionReader(f, at, h.Size), h.FileInfo()}
	}
}

func (a tarFS) Open(name string) (fs.File, error) {
	m, ok := a.files[path.Clean(name)]
	if !ok {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return &m, nil
}
