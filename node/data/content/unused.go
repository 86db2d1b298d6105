package content

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// CollectNow removes this node's unused packages and build outputs without waiting for the grace period, and returns them. With dryRun, it only lists
// them.
func (c *Store) CollectNow(ctx context.Context, dryRun bool) api.CollectedPackages {
	// Read the cluster State last: it includes every upload that has ended by now, and the object store's Fence protects later uploads.
	fence := c.cfg.Objects.Fence()
	since, pinned := c.uploads.oldestUploadAndPinnedTrees(fence, time.Now())
	out := api.CollectedPackages{Node: c.cfg.Replica.State().NodeName(c.cfg.Node), Unused: []api.UnusedPackage{}, Uploading: since < fence}
	s, err := c.newestState(ctx)
	if err == nil { // delete unpacked directories first: the disk may be full, and shrinking a pack file needs space for a copy
		out.Unused, err = c.removeUnusedUnpackedPackages(ctx, s, dryRun)
	}
	if err == nil {
		var stored []api.UnusedPackage
		stored, err = c.removeUnusedStoredPackages(ctx, s, pinned, since, dryRun)
		out.Unused = append(out.Unused, stored...)
	}
	if disk.IsFull(err) {
		out.Error = "the disk is full, and the store needs a little space to shrink: first free some, as isonomia status shows"
	} else if err != nil {
		out.Error = err.Error()
	}
	return out
}

// packagesInUseOn returns the packages whose unpacked directories a node uses, or will need at once if a deployment is rolled back.
func packagesInUseOn(s *state.State, node string) map[string]bool {
	pkgs, old := map[string]bool{}, map[string]bool{}
	for _, p := range snapshots.OldPackages(s) {
		old[p.Tree] = true
	}
	for inst := range s.InstancesAndReplicasOn(node) {
		addPackages(pkgs, inst.Spec)
	}
	for _, inst := range s.Specs.Prefix(node + "/") {
		// A Dysnomia package may contain its own module, which is needed to delete the service's data later.
		if sys := s.Systems.At(inst.System); sys.Settled != sys.Intent && !old[inst.Spec.Package] || inst.Spec.Type == types.Dysnomia {
			addPackages(pkgs, inst.Spec)
		}
	}
	return pkgs
}

// removeUnusedUnpackedPackages removes the unpacked package directories that no service uses. A rollback unpacks them again from the store.
func (c *Store) removeUnusedUnpackedPackages(ctx context.Context, s *state.State, dryRun bool) ([]api.UnusedPackage, error) {
	found := []api.UnusedPackage{}
	pkgs, err := c.laidOut()
	if err != nil {
		return found, err
	}
	running, kept := packagesInUseOn(s, c.cfg.Node), referredOn(s, c.cfg.Node)
	services := map[string]string{}
	for _, inst := range s.Specs.All() {
		services[inst.Spec.Package] = inst.Service
	}
	var layers freedLayerCounter
	for _, id := range snapshotstore.ValidIDs(pkgs) {
		pkg := id.String()
		if running[pkg] {
			continue
		}
		if kept[pkg] {
			if whole, _ := c.cfg.Objects.HasTree(ctx, id); !whole {
				continue // the directory may be the last copy of the package
			}
		}
		p := api.UnusedPackage{ID: pkg, Kind: api.PackageUnpacked, Service: services[pkg], Size: dirSize(c.path(pkg)) + layers.bytesFreedByDeleting(c.unpacked, pkg)}
		if !dryRun {
			if p.Deleted, err = c.removeUnless(pkg, packagesInUseOn); err != nil {
				return found, fmt.Errorf("remove package %.12s: %w", pkg, err)
			}
		}
		found = append(found, p)
	}
	if dryRun {
		return found, nil
	}
	return found, c.unpacked.Collect()
}

func dirSize(dir string) (size int64) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(_ string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			if info, err := e.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}

// removeUnusedStoredPackages removes from the store the packages that no kept generation uses. A build record does not protect its output, because the build runs
// again if no node has that.
func (c *Store) removeUnusedStoredPackages(ctx context.Context, s *state.State, pinned []string, since snapshotstore.Moment, dryRun bool) ([]api.UnusedPackage, error) {
	keep := slices.AppendSeq(pinned, maps.Keys(needed(s)))
	unused, err := c.cfg.Objects.CollectPackages(ctx, snapshotstore.ValidIDs(keep), since, dryRun)
	built := buildOutputs(s)
	var found []api.UnusedPackage
	for _, u := range unused {
		p := api.UnusedPackage{ID: u.Root.String(), Kind: api.PackageUploaded, Files: u.Names[:min(len(u.Names), maxNames)], Size: u.Bytes, Deleted: !dryRun && err == nil}
		switch {
		case u.Root.IsZero():
			p.ID, p.Kind = "", api.PackageFragments
		case built[p.ID]:
			p.Kind = api.PackageBuilt
		}
		found = append(found, p)
	}
	return found, err
}
