package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// LayerMark is something in a writable layer that a snapshot leaves out. Without the marks, a copy of the layer would show the files of the image
// that the container has deleted.
type LayerMark struct {
	Path      []byte // below the layer's upper directory; not always UTF-8
	Attribute string // one of markAttributes; "" stands for a whiteout
	Value     []byte
}

var markAttributes = []string{"trusted.overlay.opaque", "trusted.overlay.redirect", "security.capability"}

func upperDir(layer string) string { return filepath.Join(layer, "upper") }

// LayerMarks returns the marks of a writable layer that is not in use.
func LayerMarks(layer string) (marks []LayerMark, err error) {
	value := make([]byte, unix.PathMax)
	err = statedir.Walk(upperDir(layer), func(e *statedir.Entry) error {
		if e.Is(unix.S_IFCHR) { // a container can make no other device
			marks = append(marks, LayerMark{Path: []byte(e.Path)})
		}
		if !e.Is(unix.S_IFDIR) && !e.Is(unix.S_IFREG) {
			return nil
		}
		f, err := e.Open()
		if err != nil {
			return err
		}
		defer f.Close()
		for _, name := range markAttributes {
			if n, err := unix.Fgetxattr(int(f.Fd()), name, value); err == nil {
				marks = append(marks, LayerMark{[]byte(e.Path), name, slices.Clone(value[:n])})
			} else if !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
				return &fs.PathError{Op: "read " + name + " of", Path: e.Path, Err: err}
			}
		}
		return nil
	})
	return marks, err
}

// SetLayerMarks completes the copy of a writable layer, and syncs it. No link leads it out of the layer.
func SetLayerMarks(layer string, marks []LayerMark) error {
	if err := os.Chmod(layer, 0o700); err != nil { // whatever the other node has sent: the files may be set-uid
		return err
	}
	root, err := os.OpenRoot(layer)
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Lstat("upper"); err != nil || !info.IsDir() {
		return errors.New("the copy is no writable layer")
	}
	for _, m := range marks {
		if err := m.set(root); err != nil {
			return fmt.Errorf("copy %q: %w", m.Path, err)
		}
	}
	if len(marks) == 0 {
		return nil
	}
	top, err := root.Open(".")
	if err != nil {
		return err
	}
	defer top.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(top.Fd())))
}

func (m LayerMark) set(layer *os.Root) error {
	path, isWhiteout := filepath.Join("upper", string(m.Path)), m.Attribute == ""
	opened := path
	if isWhiteout {
		opened = filepath.Dir(path)
	} else if !slices.Contains(markAttributes, m.Attribute) {
		return fmt.Errorf("unknown attribute %.80q", m.Attribute)
	}
	f, err := layer.OpenFile(opened, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if isWhiteout {
		return unix.Mknodat(int(f.Fd()), filepath.Base(path), unix.S_IFCHR, 0)
	}
	return unix.Fsetxattr(int(f.Fd()), m.Attribute, m.Value, 0)
}

// HasLayer reports whether a container has ever started on a writable layer.
func HasLayer(layer string) bool {
	_, err := os.Lstat(upperDir(layer))
	return !errors.Is(err, fs.ErrNotExist)
}

// HasWrittenToLayer reports whether a container has changed a file outside its mounts. Every start leaves directories, the mount points of files
// and /etc/hosts there, so those do not count.
func HasWrittenToLayer(in activate.Instance) bool {
	hasWritten := len(ChangedFiles(in)) > 0
	err := statedir.Walk(upperDir(in.LayerDir), func(e *statedir.Entry) error {
		isMountPoint := slices.ContainsFunc(in.Spec.Launch.Binds.List(), func(b state.Bind) bool { return filepath.Clean(b.At) == "/"+e.Path })
		if e.Is(unix.S_IFDIR) || e.Path == "etc/hosts" || isMountPoint {
			return nil
		}
		hasWritten = true
		return fs.SkipAll
	})
	return hasWritten || err != nil && !errors.Is(err, fs.ErrNotExist)
}
