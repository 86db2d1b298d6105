package pack

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
)

// fileSet has the files of an image's layout.
type fileSet interface {
	fs.FS
	io.Closer
}

// inPlace reads the files of a tar archive where they are, so that an unchanged layer costs nothing.
type inPlace struct {
	io.Closer
	files map[string]member
}

type member struct {
	io.SectionReader
	info fs.FileInfo
}

func (m *member) Stat() (fs.FileInfo, error) { return m.info, nil }
func (*member) Close() error                 { return nil }

// indexTar reports false unless f is an uncompressed archive of plain files and directories.
func indexTar(f *os.File) (inPlace, bool) {
	all := inPlace{f, map[string]member{}}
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
		all.files[path.Clean(h.Name)] = member{*io.NewSectionReader(f, at, h.Size), h.FileInfo()}
	}
}

func (a inPlace) Open(name string) (fs.File, error) {
	m, ok := a.files[path.Clean(name)]
	if !ok {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return &m, nil
}
