package snapgroup

import (
	"context"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// checkHostPath returns why a host path gets no snapshot, before anything is copied. It returns nil for any other data.
func (m *Manager) checkHostPath(ctx context.Context, s *state.State, r state.Instance) error {
	name := r.Spec.HostPath
	if name == "" {
		return nil
	}
	// This node has no record of the file system on which the last snapshot was taken.
	if last, _ := s.NewestOwn(r.CustodyKey(), snapshots.AnySnapshot); last.Files > 0 && last.Node != r.Node && last.At.Before(r.At) && !hostpath.HasFiles(ctx, name) {
		return fmt.Errorf("%s has no files on %s, but had some on %s: mount its disk, or restore the data with isonomia restore %s", name, m.cfg.Name, s.NodeName(last.Node), r.Service)
	}
	if _, isBackedUp := snapshots.BackedUpSince(s, r.System, r.Service); !isBackedUp || !snapshots.HasSizeLimit(s, r.CustodyKey()) {
		return nil
	}
	// The upload checks the snapshot's size in any case. Counting first only avoids a large copy that could not be uploaded.
	if space, err := disk.SpaceAt(name); err != nil || space.Size-space.Free <= snapshots.MaxUnaskedHostPath {
		return nil
	}
	size, _ := hostpath.Measure(ctx, name, snapshots.MaxUnaskedHostPath) // the snapshot reports a path that cannot be opened
	return snapshots.CheckSize(s, r.CustodyKey(), size.Bytes)
}
