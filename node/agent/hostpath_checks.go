package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Other programs can unmount, delete or replace a host path at any time. This file has the checks that notice it.

// checkDisksOfHostPaths keeps a container from starting on the mount point of a missing disk, or on an empty disk in its place.
func (i *instances) checkDisksOfHostPaths(ctx context.Context, s *state.State, r state.Instance) error {
	if r.Spec.Launch.Mounts == "" {
		return nil
	}
	for _, v := range query.WithVolumes(s, r.InstanceSpec) {
		if v.Spec.HostPath == "" {
			continue
		}
		in := i.of(s, v, 0)
		err := hostpath.CheckDisk(ctx, in)
		hasMovedData := err != nil && hostpath.Identity(in.StateDir).CheckMounted(in.HostPath) == nil && hostpath.HasFiles(ctx, in.HostPath)
		if err != nil && !hasMovedData {
			return err
		}
	}
	return nil
}

// checkMountsOfWriters returns an error if a running container writes to files that a snapshot of the host path would not find.
func (i *instances) checkMountsOfWriters(s *state.State, volume state.InstanceSpec) error {
	if volume.Spec.HostPath == "" {
		return nil
	}
	for _, key := range s.UsersOf(volume) {
		user, pid := s.Instances.At(key), i.own.pid(key)
		for _, m := range rights.Mounts(user.Spec.Launch) {
			if pid != 0 && !m.ReadOnly && m.Within(volume.Spec.HostPath) && hostpath.IsReplaced(pid, m) {
				return fmt.Errorf("%s was moved or replaced while %s runs, which still writes to the old one: copy what you need with isonomia cp, and then run isonomia restart %[2]s", m.From, user.Service)
			}
		}
	}
	return nil
}

// checkHostPath returns why a host path cannot be saved at the moment. It returns nil for any other data.
func (i *instances) checkHostPath(ctx context.Context, s *state.State, r state.InstanceSpec) error {
	if r.Spec.HostPath == "" || !r.Managed {
		return nil
	}
	if _, err := hostpath.CheckData(ctx, i.of(s, r, 0)); err != nil {
		return err
	}
	return i.checkMountsOfWriters(s, r)
}

// watchHostPath is checkHostPath, except that a path may be missing until its first container has created it.
func (i *instances) watchHostPath(ctx context.Context, s *state.State, r state.InstanceSpec) error {
	err := i.checkHostPath(ctx, s, r)
	if _, wasSaved := s.NewestSnapshot(r.CustodyKey(), nil); errors.Is(err, hostpath.ErrMissing) && !wasSaved {
		return nil
	}
	return err
}
