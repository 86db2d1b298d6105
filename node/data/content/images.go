package content

import (
	"context"
	"io/fs"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/layer"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// ownershipVariantsOn returns the file ownership variants in which a node must unpack a package, if that package is an image.
func ownershipVariantsOn(s *state.State, node, pkg string) (forms []rootfs.Owners) {
	for inst := range s.InstancesAndReplicasOn(node) {
		if form := rootfs.OwnersFor(inst.Spec.User, inst.Spec.Launch); inst.Spec.Package == pkg && !slices.Contains(forms, form) {
			forms = append(forms, form)
		}
	}
	if forms == nil {
		return []rootfs.Owners{rootfs.OneOwner}
	}
	return forms
}

// ImageConfig returns the configuration of an image in this node's store.
func (c *Store) ImageConfig(ctx context.Context, pkg string) (image.Config, error) {
	id, err := snapshotstore.ParseID(pkg)
	if err != nil {
		return image.Config{}, err
	}
	files, err := c.cfg.Objects.PackageFS(ctx, id)
	if err != nil {
		return image.Config{}, err
	}
	return layer.ReadConfig(files)
}

// FindLayers returns the wanted image layers that are complete in this node's store, either under their own tree id or inside one of pkgs.
func (c *Store) FindLayers(ctx context.Context, pkgs []string, wanted []api.ImageLayer) (found []api.ImageLayer) {
	var images []fs.FS
	for _, id := range snapshotstore.ValidIDs(pkgs) {
		if files, err := c.cfg.Objects.PackageFS(ctx, id); err == nil {
			images = append(images, files)
		}
	}
	for _, l := range wanted {
		trees := snapshotstore.ValidIDs([]string{l.Tree})
		for _, files := range images {
			if id, err := layer.Find(files, l.Digest); err == nil && !slices.Contains(trees, id) {
				trees = append(trees, id)
			}
		}
		for _, id := range trees {
			info, err := c.cfg.Objects.Info(id)
			if whole, _ := c.cfg.Objects.HasTree(ctx, id); whole && err == nil {
				found = append(found, api.ImageLayer{Digest: l.Digest, Tree: id.String(), Size: int64(info.Bytes)})
				break
			}
		}
	}
	return found
}

// freedLayerCounter computes the space freed by deleting packages. It counts each shared image layer once, for the last package that uses it.
type freedLayerCounter struct {
	gone, counted []string
}

func (l *freedLayerCounter) bytesFreedByDeleting(images *rootfs.Store, pkg string) (size int64) {
	l.gone = append(l.gone, pkg)
	dirs, _ := images.Unused(l.gone...) // ignore the error, because the later call of Collect reports it
	for _, dir := range dirs {
		if !slices.Contains(l.counted, dir) {
			size += dirSize(dir)
		}
	}
	l.counted = dirs
	return size
}
