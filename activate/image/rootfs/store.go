package rootfs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/activate/image/layer"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const maxPasswd = 1 << 20

// ErrUnusable means that unpacking an image failed permanently, so a retry would fail too.
var ErrUnusable = errors.New("the image cannot be used")

// Objects is the storage from which packages are read. snapshotstore.Store implements it.
type Objects interface {
	PackageFS(ctx context.Context, root tree.ID) (fs.FS, error)
	Materialise(ctx context.Context, root tree.ID, dest string) error
}

// Store unpacks packages into Dir. A layer that several images share is unpacked only once.
type Store struct {
	Dir     string
	Objects Objects
	// Room, if set, is called before a layer or package of the given size is written, and returns an error if the disk lacks the space.
	Room func(bytes, inodes int64) error
	// Size returns the total size and the number of a package's files, which are passed to Room.
	Size func(tree.ID) (bytes, inodes int64)

	unlisted sync.RWMutex // read-locked during unpacking, so that Collect spares layers that no package lists yet
	making   locks.ByName // one lock per layer, held while it is unpacked
}

// Unpack atomically extracts a package to disk. owners matters only for a layered image; a second call can add the other ownership mode. Calls for
// one package must not overlap.
func (s *Store) Unpack(ctx context.Context, id tree.ID, owners Owners) error {
	if hasLayers, err := s.UnpackImageFor(ctx, s.Dir, id, owners); hasLayers || err != nil {
		return err
	}
	return s.unpackFlatPackage(ctx, id, filepath.Join(s.Dir, id.String()))
}

// UnpackImageFor unpacks the layers of an image into this store, and lists them in the directory of a store, which may be another one. That one must
// see this store's LayersIn as its own, during HoldLayers. It does nothing with a package that has no layers.
func (s *Store) UnpackImageFor(ctx context.Context, packages string, id tree.ID, owners Owners) (hasLayers bool, err error) {
	dir := filepath.Join(packages, id.String())
	if _, err := readLayerList(dir, owners); err == nil {
		return true, nil
	}
	pkg, err := s.Objects.PackageFS(ctx, id)
	if err != nil {
		return false, err
	}
	if _, err := fs.Stat(pkg, layer.Dir); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err := s.unpackImage(pkg, dir, owners); err != nil {
		return true, fmt.Errorf("unpack the image: %w", err)
	}
	return true, nil
}

// HoldLayers keeps Collect from deleting any layer until release is called.
func (s *Store) HoldLayers() (release func()) {
	s.unlisted.RLock()
	return s.unlisted.RUnlock
}

// LayersIn returns the directory of the layers of a store.
func LayersIn(packages string) string { return filepath.Join(packages, layersDir) }

func (s *Store) unpackFlatPackage(ctx context.Context, id tree.ID, dir string) error {
	if _, err := os.Lstat(dir); err != nil && s.Room != nil {
		if err := s.Room(s.Size(id)); err != nil {
			return err
		}
	}
	return s.Objects.Materialise(ctx, id, dir)
}

func (s *Store) unpackImage(pkg fs.FS, dir string, owners Owners) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: the agent must run as root", ErrUnusable)
	}
	c, err := layer.ReadConfig(pkg)
	if err != nil {
		return err
	}
	defer s.HoldLayers()()
	names, err := s.unpackLayers(pkg, c.Layers, owners)
	if err != nil {
		return err
	}
	passwd, _ := layer.ReadFile(stackLayers(s.Dir, names), "etc/passwd", maxPasswd) // errors are ignored, because an image need not have this file
	c.User, c.Home = image.LookupUser(string(passwd), c.RunAs)
	config, err := json.Marshal(c)
	if err == nil {
		err = createDirAtomically(dir, func(fresh string) error {
			return durable.WriteFile(filepath.Join(fresh, image.ConfigFile), config, 0o444)
		})
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, listPrefix+string(owners)), []byte(strings.Join(names, "\n")), layerListFileMode)
}

// unpackLayers unpacks an image's layers, and returns the names of their directories, the topmost first.
func (s *Store) unpackLayers(pkg fs.FS, digests []string, owners Owners) (names []string, err error) {
	layers, err := layer.Read(pkg, digests)
	if err != nil {
		return nil, err
	}
	diffs, err := layer.Stack(layers)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	if err := os.MkdirAll(LayersIn(s.Dir), 0o700); err != nil {
		return nil, err
	}
	open := func(id string) (fs.File, error) {
		i := slices.IndexFunc(layers, func(l layer.Layer) bool { return l.ID == id })
		return pkg.Open(path.Join(layer.Dir, layer.Name(digests[i]), layer.DataFile))
	}
	for _, diff := range slices.Backward(diffs) {
		if owners == OneOwner {
			makeRootOwnAllFiles(diff)
		}
		name, err := s.unpackLayer(diff, open)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(names, name) { // overlayfs refuses to mount the same directory twice, and the upper occurrence hides the lower one anyway
			names = append(names, name)
		}
	}
	return names, nil
}

// unpackLayer unpacks a layer into a directory named by the hash of its content, so that no image can substitute files for another's.
func (s *Store) unpackLayer(diff layer.Diff, open func(id string) (fs.File, error)) (string, error) {
	sum := sha256.New()
	if err := cbor.NewEncoder(sum).Encode(diff); err != nil {
		return "", err
	}
	name := tree.ID(sum.Sum(nil)).String()
	defer s.making.Lock(name)()
	return name, createDirAtomically(filepath.Join(s.Dir, layersDir, name), func(fresh string) error {
		if err := s.checkDiskSpace(diff); err != nil {
			return err
		}
		return writeLayerFiles(fresh, diff, open)
	})
}

func (s *Store) checkDiskSpace(diff layer.Diff) error {
	if s.Room == nil {
		return nil
	}
	var bytes int64
	for _, c := range diff {
		if c.Kind == layer.File {
			bytes += c.Size
		}
	}
	return s.Room(bytes, int64(len(diff)))
}

// makeRootOwnAllFiles makes root the owner of all files of a layer. As in a flattened image, the owner may do everything, and nobody else may write.
func makeRootOwnAllFiles(diff layer.Diff) {
	for i := range diff {
		c := &diff[i]
		if c.Kind == layer.Directory || c.Mode&0o111 != 0 {
			c.Mode |= 0o100
		}
		c.UID, c.GID, c.Xattrs = 0, 0, nil
		if c.Kind == layer.File || c.Kind == layer.Directory || c.Kind == layer.Fifo {
			c.Mode = c.Mode&0o755 | 0o600
		}
	}
}

// tempDirName returns a directory's name while it is created or removed. snapshotstore.RemoveUnfinished relies on the same name pattern.
func tempDirName(dir string) string {
	return filepath.Join(filepath.Dir(dir), "."+filepath.Base(dir)+".unfinished")
}

// createDirAtomically creates a directory by rename, unless it exists.
func createDirAtomically(dir string, fill func(fresh string) error) error {
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	fresh := tempDirName(dir)
	err := cmp.Or(os.RemoveAll(fresh), os.Mkdir(fresh, 0o755))
	if err == nil {
		err = fill(fresh)
	}
	if err == nil {
		err = os.Rename(fresh, dir)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(fresh))
	}
	return durable.SyncDir(filepath.Dir(dir))
}

// Unused returns the directories of the layers that no package uses. The packages in without do not count as users.
func (s *Store) Unused(without ...string) ([]string, error) {
	layers, err := os.ReadDir(LayersIn(s.Dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	pkgs, listErr := os.ReadDir(s.Dir)
	if err = cmp.Or(err, listErr); err != nil {
		return nil, err
	}
	for _, pkg := range pkgs {
		if !pkg.IsDir() || slices.Contains(without, pkg.Name()) {
			continue
		}
		for _, owners := range []Owners{ImageOwners, OneOwner} {
			used, err := readLayerList(filepath.Join(s.Dir, pkg.Name()), owners)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
			layers = slices.DeleteFunc(layers, func(l fs.DirEntry) bool { return slices.Contains(used, l.Name()) })
		}
	}
	var dirs []string
	for _, l := range layers {
		dirs = append(dirs, filepath.Join(s.Dir, layersDir, l.Name()))
	}
	return dirs, nil
}

// Collect deletes unused layers, and partial ones left by a killed agent. It does nothing while an image is being unpacked.
func (s *Store) Collect() error {
	if !s.unlisted.TryLock() { // do not wait for the write lock, because a waiting writer would block the unpacking of all other images
		return nil
	}
	defer s.unlisted.Unlock()
	dirs, err := s.Unused()
	for _, dir := range dirs {
		err = errors.Join(err, removeLayer(dir))
	}
	return err
}

// removeLayer renames a layer before it deletes it, so that no image ever finds a partly deleted layer.
func removeLayer(dir string) error {
	if !strings.HasPrefix(filepath.Base(dir), ".") {
		if err := cmp.Or(os.Rename(dir, tempDirName(dir)), durable.SyncDir(filepath.Dir(dir))); err != nil {
			return err
		}
		dir = tempDirName(dir)
	}
	return os.RemoveAll(dir)
}
