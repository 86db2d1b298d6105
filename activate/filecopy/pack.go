package filecopy

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
)

// Pack writes the file or directory at from as a tar archive, under name. Symlinks stay symlinks, unless from follows one. warn is
// called for each skipped pipe or socket.
func Pack(w io.Writer, from Place, name string, warn func(string)) error {
	root, info, err := from.openSource(name)
	if err != nil {
		return err
	}
	defer root.Close()
	switch {
	case info == nil:
		return errorWithFullPath(from.String(), fs.ErrNotExist)
	case info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0:
		return errorWithFullPath(from.String(), errSpecialFile)
	}
	out := tar.NewWriter(w)
	walker := Walker{
		Skip: func(name string, info fs.FileInfo) bool {
			isSpecial := !info.IsDir() && !info.Mode().IsRegular() && info.Mode()&(fs.ModeSymlink|fs.ModeDevice) == 0
			if isSpecial {
				warn(skippedFileWarning(name, errPipeOrSocket))
			}
			return isSpecial
		},
		Visit:    func(e Entry) error { return errorWithFullPath(e.Name, packEntry(out, e, from.owners)) },
		Vanished: func(name string) { warn(skippedFileWarning(name, errors.New("the file was deleted during the copy"))) },
	}
	if err := walker.Walk(root, from.Path, info, name); errors.Is(err, ErrFileChanged) {
		return fmt.Errorf("%w: try again", err)
	} else if err != nil {
		return err
	}
	return out.Close()
}

var (
	errSpecialFile  = errors.New("not a file, a directory or a link")
	errPipeOrSocket = errors.New("it is a named pipe or a socket")
	errDevice       = errors.New("a device cannot be copied: copy the files beside it by their names")
	errTooDeep      = fmt.Errorf("more than %d directories deep", maxDirectoryDepth)
)

func packEntry(out *tar.Writer, e Entry, withOwners bool) error {
	switch {
	case strings.Count(e.Name, "/") > maxDirectoryDepth:
		return errTooDeep
	case e.Info.Mode()&fs.ModeDevice != 0:
		return errDevice
	case e.Info.IsDir():
		e.Name += "/"
	}
	if e.Mode = archivedMode(e.Info); !withOwners {
		e.Uid, e.Gid = 0, 0
	}
	return e.AddTo(out)
}

func skippedFileWarning(name string, why error) string {
	return fmt.Sprint("left out ", errorWithFullPath(name, why))
}

// RunPiped connects write to read through a pipe, and returns the first error. Both must succeed, because an archive that is cut off between two
// files looks complete to its reader.
func RunPiped(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	defer r.Close()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		written <- err
		w.CloseWithError(err)
	}()
	err := read(r)
	if err == nil {
		_, _ = io.Copy(io.Discard, r) // drain the archive's trailer, so that write can finish
	}
	select {
	case first := <-written:
		return cmp.Or(first, err)
	default:
		return err
	}
}
