package content

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// CollectNow removes this node's unused packages and build outputs without waiting for the grace time, and returns
// them. With dryRun it removes nothing.
func (c *Store) CollectNow(ctx context.Context, dryRun bool) api.CollectedPackages {
	// State is read last: an upload that has ended by now is in it, and one that begins later is after the fence.
	fence := c.cfg.Objects.Fence()
	since, pinned := c.uploads.underWay(fence, time.Now())
	out := api.CollectedPackages{Node: c.cfg.Replica.State().NodeName(c.cfg.Node), Unused: []api.UnusedPackage{}, Uploading: since < fence}
	s, err := c.newestState(ctx)
	if err == nil { // directories go first: the disk may be full, and a pack is copied before it shrinks
		out.Unused, err = c.collectUnpacked(ctx, s, dryRun)
	}
	if err == nil {
		var stored []api.UnusedPackage
		stored, err = c.collectStored(ctx, s, pinned, since, dryRun)
		out.Unused = append(out.Unused, stored...)
	}
	if err != nil {
		out.Error = err.Error()
	}
	return out
}

// runFrom returns the packages whose directories a node uses, or will use at once if a deployment fails.
func runFrom(s *state.State, node string) map[string]bool {
	pkgs, old := map[string]bool{}, map[string]bool{}
	for _, p := range plan.OldPackages(s) {
		old[p.Tree] = true
	}
	for inst := range s.InstancesAndReplicasOn(node) {
		addPackages(pkgs, inst.Spec)
	}
	for _, inst := range s.Specs.Prefix(node + "/") {
		// A third-party module may be part of the package, and has to delete the state one day.
		if sys := s.Systems.At(inst.System); sys.Settled != sys.Intent && !old[inst.Spec.Package] || inst.Spec.Type == types.Dysnomia {
			addPackages(pkgs, inst.Spec)
		}
	}
	return pkgs
}

// collectUnpacked removes the directories that nothing runs from. A rollback unpacks them again from the store.
func (c *Store) collectUnpacked(ctx context.Context, s *state.State, dryRun bool) ([]api.UnusedPackage, error) {
	found := []api.UnusedPackage{}
	pkgs, err := c.laidOut()
	if err != nil {
		return found, err
	}
	running, kept := runFrom(s, c.cfg.Node), referredOn(s, c.cfg.Node)
	services := map[string]string{}
	for _, inst := range s.Specs.All() {
		services[inst.Spec.Package] = inst.Service
	}
	var layers layerSizes
	for _, id := range parseIDs(pkgs) {
		pkg := id.String()
		if running[pkg] {
			continue
		}
		if kept[pkg] {
			if whole, _ := c.cfg.Objects.HasTree(ctx, id); !whole {
				continue // the directory may be the last copy
			}
		}
		p := api.UnusedPackage{ID: pkg, Kind: api.PackageUnpacked, Service: services[pkg], Size: sizeOf(c.path(pkg)) + layers.freedBy(c.unpacked, pkg)}
		if !dryRun {
			if p.Deleted, err = c.removeUnless(pkg, runFrom); err != nil {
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

// sizeOf returns the bytes of the files below dir, as far as they can be read.
func sizeOf(dir string) (size int64) {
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

// collectStored removes the packages of no kept generation from the store. The record of a build does not keep its
// output: the build runs again if no node has that.
func (c *Store) collectStored(ctx context.Context, s *state.State, pinned []string, since snapshotstore.Moment, dryRun bool) ([]api.UnusedPackage, error) {
	keep := slices.AppendSeq(pinned, maps.Keys(needed(s)))
	unused, err := c.cfg.Objects.CollectPackages(ctx, parseIDs(keep), since, dryRun)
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
