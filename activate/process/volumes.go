package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/firststart"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
)

type volume struct {
	state.Bind
	stored firststart.Volume
}

func volumesOf(in activate.Instance, c image.Config) (all []volume) {
	if in.Spec.StateAt != "" {
		return nil
	}
	dir := volumes.StateDir(in.StateDir)
	for _, b := range volumes.Locate(volumes.Of(in.Spec.Launch, c.Volumes), dir.Exists) {
		all = append(all, volume{b, firststart.Volume{In: dir.Holder(b), Own: b.Own}})
	}
	return all
}

// dir returns the directory to mount. For a shared volume, that directory does not exist while the volume is stopped.
func (v volume) dir() string {
	if v.Shared != "" {
		return statedir.Place(v.stored.In).Live()
	}
	return v.stored.Dir()
}

// prepareVolumes makes and fills the volumes that are new.
func prepareVolumes(in activate.Instance, c image.Config, files *rootfs.FS, user *keeper.User) (err error) {
	all := volumesOf(in, c)
	for _, v := range all {
		if err := v.stored.Check(); err != nil {
			return err
		}
		if v.Shared == "" {
			err = makeVolume(in, files, v, user)
		} else if err = seedSharedVolume(files, v); err == nil {
			err = chownSharedVolume(in, c, files, v, user)
		}
		if err != nil {
			return fmt.Errorf("make the volume %s: %w", v.At, err)
		}
	}
	for _, outer := range all {
		for _, inner := range all {
			if err := makeMountPoint(outer, inner); err != nil {
				return fmt.Errorf("make the mount point %s: %w", inner.At, err)
			}
		}
	}
	return nil
}

// makeMountPoint creates the place of inner in outer, if both have been host paths and outer is read-only. On the node, the outer path had that entry.
func makeMountPoint(outer, inner volume) error {
	rest, isInside := strings.CutPrefix(inner.At, outer.At+"/")
	if !isInside || !outer.ReadOnly || !volumes.IsFormerHostPath(outer.Shared) || !volumes.IsFormerHostPath(inner.Shared) {
		return nil
	}
	root, err := os.OpenRoot(outer.dir())
	if err != nil {
		return err
	}
	defer root.Close()
	at := path.Join(outer.Subpath, rest)
	if _, err := root.Lstat(at); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	owner, err := statedir.OwnerAt(outer.dir())
	if err != nil {
		return err
	}
	if info, err := os.Lstat(filepath.Join(inner.dir(), inner.Subpath)); err != nil || info.IsDir() {
		return makeDirsOwnedBy(root, at, owner)
	}
	if err := makeDirsOwnedBy(root, path.Dir(at), owner); err != nil {
		return err
	}
	file, err := root.OpenFile(at, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	return file.Chown(owner.UID, owner.GID)
}

// makeVolume creates a service's own volume, filled with what the image has at the mount point. An existing directory stays as it is.
func makeVolume(in activate.Instance, files *rootfs.FS, v volume, user *keeper.User) error {
	if _, err := os.Lstat(v.dir()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	beside := v.stored.In.Notes() // this temporary directory is on the volume's file system, and services cannot enter it
	defer os.Remove(beside)       // succeeds only if the directory is empty
	fresh, shift := filepath.Join(beside, "seed"), uint32(0)
	if isContainer(in) {
		shift = oci.DiskBase
	}
	err := cmp.Or(os.RemoveAll(fresh), os.MkdirAll(beside, 0o700), os.Mkdir(fresh, 0o755), give(fresh, user))
	if err == nil && !v.NoSeed {
		err = files.CopyTo(fresh, v.At, shift)
	}
	if err == nil && user.UID != 0 && !isContainer(in) {
		err = give(fresh, user)
	}
	if err != nil {
		return err
	}
	return os.Rename(fresh, v.dir()) // the rename makes the volume appear atomically
}

// seedSharedVolume gives an empty shared volume the image's files. Its directory stays, because others may have mounted it.
func seedSharedVolume(files *rootfs.FS, v volume) error {
	if v.ReadOnly || v.NoSeed {
		return nil
	}
	if entries, err := os.ReadDir(v.dir()); err != nil || len(entries) > 0 {
		return err
	}
	fresh := filepath.Join(string(v.stored.In), "seed")
	defer os.RemoveAll(fresh)
	if err := os.RemoveAll(fresh); err != nil {
		return err
	}
	if err := os.Mkdir(fresh, 0o755); err != nil {
		return err
	}
	if err := files.CopyTo(fresh, v.At, oci.DiskBase); err != nil {
		return err
	}
	entries, listErr := os.ReadDir(fresh)
	owner, ownerErr := statedir.OwnerAt(fresh)
	info, err := os.Lstat(fresh)
	if err := cmp.Or(err, listErr, ownerErr); err != nil {
		return err
	}
	if len(entries) == 0 && owner.UID%oci.IDs == 0 && owner.GID%oci.IDs == 0 && info.Mode().Perm() == 0o755 {
		return nil // an empty mount point in the image does not determine the volume's owner
	}
	if err := statedir.SyncTree(fresh); err != nil {
		return err
	}
	if err := os.Chown(v.dir(), owner.UID, owner.GID); err != nil {
		return err
	}
	if err := os.Chmod(v.dir(), info.Mode()); err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Rename(filepath.Join(fresh, e.Name()), filepath.Join(v.dir(), e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// chownSharedVolume gives files that came from a package or archive to the first program that may write them, and creates the subpath. With any
// isolation, a shared volume stores owners as containers do.
func chownSharedVolume(in activate.Instance, c image.Config, files *rootfs.FS, v volume, user *keeper.User) error {
	var heir keeper.User
	if isContainer(in) {
		main, _, err := containerUser(in, c)
		if err != nil {
			return err
		}
		heir = volumeOwner(files, v.At, main)
	}
	note, err := v.stored.Note()
	top, _ := statedir.OwnerAt(v.dir()) // the error is ignored, because statedir.Reown below reports it too
	if awaitsWriter := note != nil || top != nil && top.UID == volumes.Unowned; err == nil && (!v.ReadOnly || !awaitsWriter) {
		err = statedir.Reown(v.dir(), func(o statedir.Owner) statedir.Owner {
			if !isContainer(in) && user.UID != 0 && !isContainerDiskID(o.UID) {
				o = statedir.Owner{} // a non-root process outside a container can see only one owner
			}
			return statedir.Owner{UID: diskIDForContainer(o.UID, int(heir.UID)), GID: diskIDForContainer(o.GID, int(heir.GID))}
		})
	}
	if err != nil || v.Subpath == "" {
		return err
	}
	return makeVolumeSubpath(v, heir)
}

func makeVolumeSubpath(v volume, heir keeper.User) error {
	root, err := os.OpenRoot(v.dir())
	if err != nil {
		return err
	}
	defer root.Close()
	owner, err := statedir.OwnerAt(v.dir())
	if err != nil {
		return err
	}
	if heir.UID != 0 && !v.ReadOnly {
		owner = &statedir.Owner{UID: oci.DiskBase + int(heir.UID), GID: oci.DiskBase + int(heir.GID)}
	}
	return makeDirsOwnedBy(root, v.Subpath, owner)
}

func makeDirsOwnedBy(root *os.Root, dirs string, owner *statedir.Owner) (err error) {
	dir := ""
	for name := range strings.SplitSeq(dirs, "/") {
		dir = path.Join(dir, name)
		if err = root.Mkdir(dir, 0o755); err == nil {
			err = root.Lchown(dir, owner.UID, owner.GID)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}
