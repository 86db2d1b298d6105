package agent

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// The agent saves and restores a host path as root. So the node's permissions limit that work, as they limit the containers.

// hostPathRights returns what snapshots and restores may do in r's host path. stateDir has the record of its disks.
func (i *instances) hostPathRights(r state.InstanceSpec, stateDir string) data.HostPath {
	allowed, path := i.cfg.Allowed.Now(), r.Spec.HostPath
	overlaps := func(dir string) bool {
		return hostpath.ResolvesInto(path, []string{dir}) || hostpath.ResolvesInto(dir, []string{path})
	}
	asRoot := allowed.Root || os.Geteuid() != 0 || slices.ContainsFunc(allowed.Owners, overlaps)
	for user := range i.active(i.cfg.Replica.State()) { // a container keeps a withdrawn permission while it runs, and its files must be saved
		asRoot = asRoot || user.System == r.System && slices.ContainsFunc(rights.NodeOwners(user.Spec.Launch), overlaps)
	}
	s := i.cfg.Replica.State()
	return data.HostPath{Unprivileged: !asRoot, Users: serviceIDsIn(s, r), Protected: i.whyNotReplaceFiles(s, r), CreateDir: func(dir string) error {
		return hostpath.Recreate(dir, hostpath.Identity(stateDir), allowed)
	}}
}

// whyNotReplaceFiles returns data.HostPath.Protected.
func (i *instances) whyNotReplaceFiles(s *state.State, r state.InstanceSpec) error {
	held, path := s.Custody.At(r.CustodyKey()), r.Spec.HostPath
	switch choice := snapshots.FilesInHostPath(held); {
	case choice == state.FilesKeep: // the next attempt keeps them
		return fmt.Errorf("%s has got files while its snapshot was fetched", path)
	case held.TakingOver():
		return snapshots.CheckRecoveryOverFiles(path, i.cfg.Name, choice, s.PolicyOf(r.CustodyKey()).SharedPath || hostpath.IsShared(path))
	}
	return nil
}

// serviceIDsIn returns data.HostPath.Users. Reservations also have the ids of undeployed services that have left files.
func serviceIDsIn(s *state.State, path state.InstanceSpec) map[string]uint32 {
	if volumes.OwnersIn(s, path).HasNodeIDs() {
		return nil
	}
	ids := map[string]uint32{}
	for _, held := range s.Reservations.Refs(path.System + "/") {
		if held.Resource == "uids" {
			ids[held.Service] = uint32(held.Number)
		}
	}
	return ids
}

// checkHostPathRights refuses to restore a host path that this node does not allow, or that has the node's own files.
func (i *instances) checkHostPathRights(ctx context.Context, s *state.State, r state.Instance) error {
	if r.Spec.HostPath == "" {
		return nil
	}
	if rights.IsWithin(statedir.RealPath(i.cfg.Dir), hostpath.Resolve(r.Spec.HostPath)) {
		return fmt.Errorf("%s cannot be restored, because it contains the node's data directory %s", r.Spec.HostPath, i.cfg.Dir)
	}
	if err := i.checkRights(ctx, s, r); err != nil {
		return fmt.Errorf("%s cannot be restored: %w", r.Spec.HostPath, err)
	}
	return nil
}

// checkHostPathIsWhole keeps containers from starting on half-restored files.
func (i *instances) checkHostPathIsWhole(_ context.Context, s *state.State, r state.Instance) error {
	if r.Spec.HostPath == "" {
		return nil
	}
	t, err := i.targetOf(s, r)
	if err != nil {
		return err
	}
	return t.CheckWhole()
}

// checkWantedRestore fails the deployment of a restore before anything stops, if the host path cannot take the snapshot.
func (a *Agent) checkWantedRestore(ctx context.Context, s *state.State, r state.Instance) error {
	snap, isWanted := s.SnapshotByID(r.CustodyKey(), s.Custody.At(r.CustodyKey()).Wanted)
	if r.Spec.HostPath == "" || !isWanted {
		return nil
	}
	_, err := a.compareHostPath(ctx, s, r, snap)
	return err
}

// HostPathComparison names an instance with a host path, and the snapshot that may be restored there.
type HostPathComparison struct {
	Instance string
	Snapshot state.Snapshot
}

// CompareHostPath returns what a restore would change in a host path of this node, or why the node would refuse it.
func (a *Agent) CompareHostPath(ctx context.Context, q HostPathComparison) (api.HostPathChange, error) {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return api.HostPathChange{}, err
	}
	r := s.Instances.At(q.Instance)
	if r.Node != a.cfg.Node || r.Spec.HostPath == "" {
		return api.HostPathChange{}, a.changing(r)
	}
	changes, err := a.compareHostPath(ctx, s, r, q.Snapshot)
	if api.CodeOf(err) == api.CodeFailed {
		err = &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("on %s: %v", a.cfg.Name, err), Hint: "Nothing was changed."}
	}
	return changes, err
}

func (a *Agent) compareHostPath(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot) (api.HostPathChange, error) {
	if err := a.instances.checkHostPathRights(ctx, s, r); err != nil {
		return api.HostPathChange{}, err
	}
	t, err := a.instances.targetOf(s, r)
	if err != nil {
		return api.HostPathChange{}, err
	}
	defer a.cfg.States.Hold()()
	if err := a.cfg.States.Reach(ctx, s, snap); err != nil {
		return api.HostPathChange{}, err
	}
	c, err := a.cfg.States.CompareHostPath(ctx, t, snap)
	return api.HostPathChange{Path: r.Spec.HostPath, Node: a.cfg.Name, Deleted: c.Deleted, DeletedBytes: c.DeletedBytes, FirstDeleted: c.Examples, Replaced: c.Replaced, Added: c.Added}, err
}
