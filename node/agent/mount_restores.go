package agent

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/listing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// recogniseProjectFiles looks whether the snapshot that a take-over or a restore of all data has loaded has only the files of some deployment. Those
// are no data, so the volume is recorded as having that package, and gets the edits since. Otherwise an old configuration would come back.
func (a *Agent) recogniseProjectFiles(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot) {
	wanted, held := s.WantedListing(r.System, r.Service), s.Custody.At(r.CustodyKey())
	if isMove := held.From != "" && held.Snapshot == snap.ID; isMove || wanted == "" || a.cfg.PackageFiles == nil || s.IsRestoredAlone(r) {
		return
	}
	next, err := a.cfg.listingHeader(ctx, wanted)
	v, isSame := projectVolumeAt(r.InstanceSpec, a.instances.dir.serviceDataDir(r.InstanceSpec)), false
	for _, pkg := range s.ListingsOf(r.System, r.Service) {
		if err == nil && next.IsComplete && !isSame {
			isSame, err = a.recordIfSame(ctx, v, pkg)
		}
	}
	if next.IsComplete && !isSame && snap.ProjectFiles.Package != "" { // the history no longer has the package
		err = a.recordIfDescribed(ctx, v, snap.ProjectFiles)
	}
	if err != nil {
		a.cfg.Log.Warn("cannot compare a restored volume with the project's files, so it counts as data", "service", r.Service, "err", err)
	}
}

func (a *Agent) recordIfSame(ctx context.Context, v projectVolume, pkg string) (bool, error) {
	files, err := a.cfg.listingOf(ctx, v, false, pkg)
	if err != nil {
		return false, err
	}
	if changed, err := files.HasChanged(ctx, v.stored.Dir(), a.mountPointsIn(v)...); changed || err != nil {
		return false, err
	}
	return true, v.record.Write(files)
}

// recordIfDescribed makes the listing of a package again from the volume's files, if those are the package's.
func (a *Agent) recordIfDescribed(ctx context.Context, v projectVolume, described state.ProjectFiles) error {
	files, _, err := listing.Source{Path: v.stored.Dir()}.Scan(ctx, &listing.Listing{})
	if err != nil {
		return err
	}
	if points := a.mountPointsIn(v); files.Contents() != described.Contents { // a mount of a file leaves an empty one
		files.Entries = slices.DeleteFunc(files.Entries, func(e listing.Entry) bool {
			return e.Mode.IsRegular() && e.Size == 0 && slices.Contains(points, e.Path)
		})
	}
	if files.Contents() != described.Contents {
		return nil
	}
	files.Package, files.IsComplete = described.Package, true
	return v.record.Write(files)
}
