package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// CheckNewPath returns an error if this node would refuse to create a missing host path for a new mount.
func (a *Agent) CheckNewPath(path string) error {
	return a.instances.hostPaths.Check(path, a.cfg.Allowed.Now())
}

// MainUser returns the ids, inside the container, of the user that starts the program of an instance that has run on this node.
func (a *Agent) MainUser(s *state.State, r state.InstanceSpec) (hostpath.IDs, error) {
	return process.MainUser(a.instances.of(s, r, 0))
}

// createHostPaths creates the missing directories of new mounts, and records that they are in use.
func (i *instances) createHostPaths(ctx context.Context, s *state.State, r state.Instance) error {
	if r.Spec.HostPath != "" {
		i.createPathsOfIdleUsers(ctx, s, r.InstanceSpec)
	}
	if len(r.NewPaths) == 0 {
		return nil
	}
	if err := i.createNewPaths(s, r); err != nil {
		return err
	}
	return i.hostPaths.NoteMounted(r.NewPaths...)
}

// createPathsOfIdleUsers creates a host path for the containers that do not start yet, such as scheduled jobs. Backups would fail without it.
func (i *instances) createPathsOfIdleUsers(ctx context.Context, s *state.State, volume state.InstanceSpec) {
	for _, key := range s.UsersOf(volume) {
		user := s.Instances.At(key)
		if isIdle := user.Halted != "" || user.OnDemand != nil; isIdle && len(user.NewPaths) > 0 && i.checkRights(ctx, s, user) == nil {
			_ = i.createNewPaths(s, user) // the container's start tries again, and reports the error
		}
	}
}

func (i *instances) createNewPaths(s *state.State, r state.Instance) error {
	for _, m := range i.newHostPathMountsFor(s, r) {
		owner, err := process.OwnerOfNewPath(i.of(s, *m.instance, 0), m.Mount)
		if err != nil {
			return err
		}
		if err := i.hostPaths.Create(m.From, owner, i.cfg.Allowed.Now()); err != nil {
			return fmt.Errorf("%w; mount the disk that contains the path, or create the directory yourself", err)
		}
	}
	return nil
}

type newHostPathMount struct {
	rights.Mount
	instance *state.InstanceSpec
}

// newHostPathMountsFor returns r's new mounts, and the new mounts of its system that contain them, parent directories first. So each directory gets the owner
// that its own service needs, whichever service starts first.
func (i *instances) newHostPathMountsFor(s *state.State, r state.Instance) (all []newHostPathMount) {
	instances := slices.Collect(s.SystemRefs(r.System))
	if s.OneOffs.Has(r.Key) {
		instances = append(instances, &r)
	}
	for _, o := range instances {
		if o.Node != r.Node || o.Obsolete && o.Key != r.Key {
			continue
		}
		for _, m := range rights.Mounts(o.Spec.Launch) {
			isAbove := func(path string) bool { return path != m.From && rights.IsWithin(path, m.From) }
			if slices.Contains(o.NewPaths, m.From) && (o.Key == r.Key || slices.ContainsFunc(r.NewPaths, isAbove)) {
				all = append(all, newHostPathMount{m, &o.InstanceSpec})
			}
		}
	}
	slices.SortFunc(all, func(a, b newHostPathMount) int { return strings.Compare(a.From, b.From) })
	return all
}

// recordMountedPaths records which host paths the active instances mount, because an earlier release may have started them without a record.
func (i *instances) recordMountedPaths(s *state.State) {
	var paths []string
	for r := range i.active(s) {
		for _, m := range rights.Mounts(r.Spec.Launch) {
			paths = append(paths, m.From)
		}
	}
	if err := i.hostPaths.NoteMounted(paths...); err != nil {
		i.cfg.Log.Warn("cannot record which host paths are mounted", "err", err)
	}
}

// checkStandardSymlinkMounts refuses a mount that is allowed only under an alias, such as /lib for /usr/lib, if on this machine the two are different
// directories.
func checkStandardSymlinkMounts(node string, allowed rights.Allowed, asked rights.Asked) error {
	for _, m := range asked.Mounts {
		dirs, kind := slices.Concat(allowed.Paths, allowed.Owners), rights.KindPath
		if slices.Contains(asked.Owners, m.From) {
			dirs, kind = allowed.Owners, rights.KindOwners
		}
		if !allowed.Root && !m.Within(dirs...) && !hostpath.ResolvesInto(m.From, dirs) {
			return fmt.Errorf("this node does not allow services to mount the path %s (%s)", m.From, rights.Command(node, rights.Permission{Kind: kind, Value: m.From}))
		}
	}
	return nil
}

// AcceptDisk records that a host path's data is on the file systems that hold the path now.
func (a *Agent) AcceptDisk(r state.InstanceSpec) error {
	return hostpath.Identity(a.instances.dir.serviceDataDir(r)).Record(r.Spec.HostPath)
}

// keepsHostPath reports whether a host path keeps its files, although a snapshot is on its way to it.
func (a *Agent) keepsHostPath(ctx context.Context, c state.Custody, r state.InstanceSpec) bool {
	if r.Spec.HostPath == "" || snapshots.FilesInHostPath(c) != state.FilesKeep || a.instances.stage(r).InPlace() || hostpath.IsEmpty(ctx, r.Spec.HostPath) {
		return false
	}
	a.cfg.emit(api.EventLeftOut, r, "%s already has files on %s, so its snapshot was not restored; to replace them: isonomia restore %s", r.Spec.HostPath, a.cfg.Name, r.Service)
	return true
}
