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
	// OneOwner gives all files to root, whom a mount can map to the service's user. It cannot map several users to one.
	OneOwner Owners = "one"
)

// OwnersFor returns the ownership mode in which an instance's image is unpacked.
func OwnersFor(user string, l state.Launch) Owners {
	if user == "root" || user == "0" || l.Container.Enabled {
		return ImageOwners
	}
	return OneOwner
}

// Open returns the files of the image in a package's directory. A flat package has one layer, with OneOwner.
func Open(pkg string, owners Owners) (*FS, error) {
	flat := filepath.Join(pkg, image.Root)
	if info, err := os.Lstat(flat); err == nil && info.IsDir() {
		return &FS{Dirs: []string{flat}}, nil
	}
	names, err := readList(pkg, owners)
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

// listMode tells a list from a file of the same name in an ordinary package, where nothing is writable.
const listMode fs.FileMode = 0o600

func readList(pkg string, owners Owners) ([]string, error) {
	path := filepath.Join(pkg, listPrefix+string(owners))
	info, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	if info.Mode() != listMode {
		return nil, fs.ErrNotExist
	}
	text, err := os.ReadFile(path)
	return strings.Fields(string(text)), err
}
