package rootfs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/image/layer"
	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// maxFilesSyncedSingly is the most entries that are fsynced one by one. Larger layers use syncfs, which also waits for other programs' writes.
const maxFilesSyncedSingly = 48

// writeLayerFiles writes a layer's files into an empty directory, and syncs them to disk. open returns the file with a layer's contents.
func writeLayerFiles(dir string, diff layer.Diff, open func(id string) (fs.File, error)) error {
	contents := map[string]layer.Diff{}
	for _, c := range diff {
		if c.Size > 0 {
			contents[c.Layer] = append(contents[c.Layer], c)
		} else if err := createEmptyEntry(filepath.Join(dir, c.Path), c.Entry); err != nil {
			return fmt.Errorf("%q: %w", c.Path, err)
		}
	}
	for id, files := range contents {
		data, err := open(id)
		if err != nil {
			return err
		}
		if err := errors.Join(writeFileContents(dir, files, data), data.Close()); err != nil {
			return err
		}
	}
	for _, c := range slices.Backward(diff) { // go backwards, because creating an entry changes the modification time of its directory
		var err error
		if at := filepath.Join(dir, c.Path); c.Kind == layer.HardLink {
			err = os.Link(filepath.Join(dir, c.Target), at)
		} else if c.Kind != layer.Absent {
			err = setAttributes(at, c.Entry)
		}
		if err != nil {
			return fmt.Errorf("%q: %w", c.Path, err)
		}
	}
	return syncLayerFiles(dir, diff)
}

func createEmptyEntry(at string, e layer.Entry) error {
	switch e.Kind {
	case layer.Directory:
		return os.Mkdir(at, 0o700)
	case layer.File:
		return unix.Mknod(at, unix.S_IFREG|0o600, 0)
	case layer.Symlink:
		return os.Symlink(e.Target, at)
	case layer.Fifo:
		return unix.Mkfifo(at, 0o600)
	case layer.Absent:
		return unix.Mknod(at, unix.S_IFCHR, 0) // overlayfs represents a whiteout as the character device 0:0, which no driver uses
	case layer.HardLink: // hard links are created later, after their targets
	}
	return nil
}

// writeFileContents creates the files whose contents are in one DataFile.
func writeFileContents(dir string, files layer.Diff, data io.Reader) error {
	slices.SortFunc(files, func(a, b layer.Change) int { return cmp.Compare(a.Offset, b.Offset) })
	var at int64
	for i, c := range files {
		var err error
		if c.Offset < at { // the image has this layer twice, so copy the content from the file that was just written
			err = copyFile(filepath.Join(dir, c.Path), filepath.Join(dir, files[i-1].Path), c.Size)
		} else if _, err = io.CopyN(io.Discard, data, c.Offset-at); err == nil {
			err = createFile(filepath.Join(dir, c.Path), data, c.Size)
		}
		if err != nil {
			return fmt.Errorf("%q: %w", c.Path, err)
		}
		at = c.Offset + c.Size
	}
	return nil
}

// setAttributes sets a file's metadata, the owner first, because changing the owner clears set-id bits and capabilities.
func setAttributes(at string, e layer.Entry) error {
	if err := os.Lchown(at, int(e.UID), int(e.GID)); err != nil {
		return err
	}
	if e.Kind != layer.Symlink {
		if err := unix.Chmod(at, e.Mode); err != nil {
			return os.NewSyscallError("chmod", err)
		}
	}
	for _, x := range e.Xattrs {
		if err := unix.Lsetxattr(at, x.Name, x.Value, 0); err != nil && !errors.Is(err, unix.ENOTSUP) {
			return fmt.Errorf("set the attribute %q: %w", x.Name, err)
		}
	}
	when, err := unix.TimeToTimespec(time.Unix(e.Sec, e.Nsec))
	return cmp.Or(err, unix.UtimesNanoAt(unix.AT_FDCWD, at, []unix.Timespec{when, when}, unix.AT_SYMLINK_NOFOLLOW))
}

func syncLayerFiles(dir string, diff layer.Diff) error {
	top, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer top.Close()
	if len(diff) > maxFilesSyncedSingly {
		return os.NewSyscallError("syncfs", unix.Syncfs(int(top.Fd())))
	}
	for _, c := range diff {
		if c.Kind == layer.File || c.Kind == layer.Directory {
			err = cmp.Or(err, durable.SyncDir(filepath.Join(dir, c.Path)))
		}
	}
	return cmp.Or(err, top.Sync())
}
