package directory

import (
	"errors"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// hasOwnerOf reports whether a file has the user and group of an entry. That matters only to root, as nobody else can change owners.
func (st *fileStat) hasOwnerOf(e *tree.Entry) bool { return st.uid == e.UID && st.gid == e.GID }

// mode returns the permissions of an entry. Entries of a package are read-only.
func (x *writing) mode(e *tree.Entry) uint32 {
	if x.version == tree.Package {
		return e.Mode & 0o555
	}
	if x.place != nil {
		return x.place.mode(e)
	}
	return e.Mode
}

// metaAt sets owner, mode and time of an entry that is neither a file nor a directory.
func (d *outputDir) metaAt(x *output) error {
	if d.version == tree.Package {
		return nil
	}
	f, st, err := openKind(d.f, x.Name, x.Kind, unix.O_PATH)
	if err != nil {
		return err
	}
	defer f.Close()
	if st.links > 1 {
		return errReplaced
	}
	if d.isRoot && !st.hasOwnerOf(&x.Entry) {
		d.changed = true
		if err := chownPinned(f, x.UID, x.GID); err != nil {
			return err
		}
	}
	if x.Kind != tree.Symlink && st.mode != x.Mode {
		d.changed = true
		if err := chmodPinned(f, x.Mode); err != nil {
			return err
		}
	}
	if st.mtime != x.Time {
		d.changed = true
		return setTimePinned(f, x.Time)
	}
	return nil
}

// finish gives the directory its own metadata.
func (d *outputDir) finish(e *tree.Entry) error {
	st, err := statFile(d.f)
	if err != nil {
		return err
	}
	changed, err := d.meta(d.f, e, &st, d.fresh)
	if err != nil {
		return err
	}
	if d.version == tree.Snapshot && st.mtime != e.Time {
		changed = true
		if err := setTime(d.f, e.Time); err != nil {
			return err
		}
	}
	if changed || d.changed {
		return d.settle(d.f)
	}
	return nil
}

// meta sets owner, mode and attributes of an open file or directory that st describes. It reports whether any was
// different.
func (x *writing) meta(f *os.File, e *tree.Entry, st *fileStat, fresh bool) (changed bool, err error) {
	if x.version == tree.Snapshot && x.isRoot && !st.hasOwnerOf(e) {
		changed = true
		if err := f.Chown(int(e.UID), int(e.GID)); err != nil {
			return true, err
		}
	}
	if mode := x.mode(e); changed || st.mode != mode { // chown clears set-uid
		changed = true
		if err := chmodFile(f, mode); err != nil {
			return true, err
		}
	}
	if len(e.Xattrs) == 0 && fresh && x.bare {
		return changed, nil
	}
	have, err := readXattrs(f)
	if err != nil || slices.Equal(have, e.Xattrs) {
		return changed, err
	}
	return true, setXattrs(f, x.mode(e), have, e.Xattrs)
}

func setXattrs(f *os.File, mode uint32, have, want []tree.Xattr) error {
	for _, x := range have {
		if !slices.ContainsFunc(want, func(y tree.Xattr) bool { return y.Name == x.Name }) {
			if err := whileWritable(f, mode, func() error { return removeXattr(f, x.Name) }); err != nil {
				return err
			}
		}
	}
	for _, x := range want {
		if !slices.Contains(have, x) {
			if err := whileWritable(f, mode, func() error { return setXattr(f, x) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// whileWritable changes an attribute of a file with the given mode. Anybody but root needs the permission to write for that.
func whileWritable(f *os.File, mode uint32, change func() error) error {
	const ownerMayWrite = 0o200
	if err := change(); !errors.Is(err, fs.ErrPermission) || mode&ownerMayWrite != 0 {
		return err
	}
	if err := chmodFile(f, mode|ownerMayWrite); err != nil {
		return err
	}
	return errors.Join(change(), chmodFile(f, mode))
}
