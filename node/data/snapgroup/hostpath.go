package snapgroup

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// checkSize refuses the snapshot of a host path that is too large for backups, before anything is copied. It returns nil for any other data.
func checkSize(ctx context.Context, s *state.State, r state.Instance) error {
	name := r.Spec.HostPath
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
