package agent

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// roomForSecondCopy fails if snapshots of the stores that r's application has here would crowd this disk.
func (a *Agent) roomForSecondCopy(ctx context.Context, s *state.State, r state.Instance) error {
	space, err := disk.SpaceAt(a.cfg.Dir)
	if err != nil {
		return err
	}
	if all := space.Size - space.Free; space.Disk().Spares(all, all) { // no need to walk the files
		return nil
	}
	var size, growth int64
	for _, store := range plan.StoresOf(s, r.System, r.Service) {
		if store.Node != a.cfg.Node || !s.PolicyOf(store.CustodyKey()).SecondCopy {
			continue
		}
		used := disk.Used(ctx, a.instances.of(s, store.InstanceSpec, store.Claim).StateDir)
		held, _ := s.NewestSnapshot(store.CustodyKey(), func(x state.Snapshot) bool { return slices.Contains(x.Holders, a.cfg.Node) })
		size += used
		growth += max(used-held.Size, 0)
	}
	if !space.Disk().Spares(size, growth) && a.cfg.EvictPackages != nil {
		a.cfg.EvictPackages(ctx, budget.Comfort(space.Size)+growth)
		space, err = disk.SpaceAt(a.cfg.Dir)
	}
	if err != nil || space.Disk().Spares(size, growth) {
		return err
	}
	return fmt.Errorf("a second copy of %s would leave too little space on the disk of %s, which has %s free: %w", units.Bytes(size), a.cfg.Name, units.Bytes(space.Free), syscall.ENOSPC)
}
