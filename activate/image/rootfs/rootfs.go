// Package rootfs keeps the layers of container images on a node, as the lower directories of overlays. See DESIGN.md.
//
//	PACKAGES/ID/image.json      image.Config
//	PACKAGES/ID/.lower-OWNERS   the names of its directories, the top one first
//	PACKAGES/.layers/NAME/      a layer; only root can reach it
package rootfs

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	layersDir  = ".layers"
	listPrefix = ".lower-"
)

// Owners selects who owns a layer's files on disk.
type Owners string

const (
	// ImageOwners keeps the owners, modes and capabilities of the image.
	ImageOwners Owners = "image"
	// OneOwner makes root own all files, so that an idmapped mount, which cannot map several users to one, can map them to the service's user.
	OneOwner Owners = "one"
)

// OwnersFor returns the ownership mode in which an instance's image is unpacked.
func OwnersFor(user string, l state.Launch) Owners {
	if user == "root" || user == "0" || l.Container.Enabled {
		return ImageOwners
	}
	return OneOwner
}

// Open returns the files of the image in a package's directory. A package with a flattened image counts as one layer owned by root (OneOwner).
func Open(pkg string, owners Owners) (*FS, error) {
	flat := filepath.Join(pkg, image.Root)
	if info, err := os.Lstat(flat); err == nil && info.IsDir() {
		return &FS{Dirs: []string{flat}}, nil
	}
	names, err := readLayerList(pkg, owners)
	if err != nil {
		return nil, fmt.Errorf("find the layers of the image: %w", err)
	}
	return stackLayers(filepath.Dir(pkg), names), nil
}

func stackLayers(packages string, names []string) *FS {
	files := &FS{}
	for _, name := range names {
		files.Dirs = append(files.Dirs, filepath.Join(packages, layersDir, name))
	}
	return files
}

// layerListFileMode is the mode of the file that lists an image's layers. Ordinary packages have no writable files, so none can imitate that list.
const layerListFileMode fs.FileMode = 0o600

func readLayerList(pkg string, owners Owners) ([]string, error) {
	path := filepath.Join(pkg, listPrefix+string(owners))
	info, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	if info.Mode() != layerListFileMode {
		return nil, fs.ErrNotExist
	}
	text, err := os.ReadFile(path)
	return strings.Fields(string(text)), err
}
