package agent

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// PathRestore asks for one path of a snapshot to be restored into the data of an instance. See api.RestorePathRequest.
type PathRestore struct {
	Instance        string
	Snapshot        state.Snapshot
	Path            string
	Replace, DryRun bool
}

// RestorePath restores a path into data on this node. No snapshot, move or restore of that data begins meanwhile.
func (a *Agent) RestorePath(ctx context.Context, q PathRestore) (out api.RestoredPath, _ error) {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return out, err
	}
	r := s.Instances.At(q.Instance)
	s, done, err := a.hold(ctx, r)
	if err != nil {
		return out, err
	}
	defer done()
	if len(a.instances.databasesUsingDataOf(s, r.InstanceSpec)) > 0 {
		refusal := reconcile.NoSingleFiles(r.Service)
		return out, &api.Error{Code: api.CodeConflict, Message: refusal.Message, Hint: refusal.Hint}
	}
	if err := a.instances.checkHostPathRights(ctx, s, r); err != nil {
		return out, err
	}
	t, err := a.instances.targetOf(s, r)
	if err != nil {
		return out, err
	}
	out, err = a.cfg.States.RestorePath(ctx, s, t, q.Snapshot, data.PathOptions{Path: q.Path, Mounted: mountedPaths(s, r), Replace: q.Replace, DryRun: q.DryRun})
	out.Service, out.Node, out.Path, out.Generation, out.At = r.Service, a.cfg.Name, q.Path, q.Snapshot.Generation, q.Snapshot.At
	switch {
	case errors.Is(err, tree.ErrNoPath):
		err = NoSuchPathError(q.Snapshot, q.Path)
	case errors.As(err, new(data.PlaceError)):
		err = &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s on %s: %v", r.Service, a.cfg.Name, err), Hint: "Nothing was changed."}
	}
	return out, err
}

// NoSuchPathError returns the refusal to restore a path that a snapshot lacks.
func NoSuchPathError(snap state.Snapshot, path string) error {
	return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("snapshot %d of %s has no file or directory %q", snap.Generation, snap.Service, path),
		Hint: "The path is relative to the top directory of the data, and cannot lead through a symbolic link. For the numbers of older snapshots, see isonomia snapshots."}
}

// mountedPaths returns the paths within r's data that containers on its node mount by themselves.
func mountedPaths(s *state.State, r state.Instance) (paths []string) {
	for user := range s.SystemRefs(r.System) {
		for _, b := range user.Spec.Launch.Binds.List() {
			if b.Shared == r.Service || b.Own != "" && user.Service == r.Service {
				paths = append(paths, path.Join(b.Own, b.Subpath))
			}
		}
		for _, m := range rights.Mounts(user.Spec.Launch) {
			if below, isInside := strings.CutPrefix(m.From, r.Spec.HostPath+"/"); isInside && r.Spec.HostPath != "" {
				paths = append(paths, below)
			}
		}
	}
	return paths
}
