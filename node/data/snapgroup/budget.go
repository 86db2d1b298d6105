package snapgroup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/data/forecast"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// This file drops a volume or database from a snapshot group if its snapshot would pause the services for too long, or fill the disk.

// pauseForecastValidity is how long a prediction of the pause is used before the files are measured again.
const pauseForecastValidity = 5 * time.Second

// snapshotCostLimitsFor returns how much delay and pause the snapshot of one volume or database may cause.
func snapshotCostLimitsFor(s *state.State, q rpc.CutRequest, r state.Instance, why string) budget.Allowance {
	switch {
	case q.Before > 0:
		return timelines.AllowanceBeforeUpdate(s, r.InstanceSpec)
	case why == snapshots.WhySecondCopy:
		return budget.DefaultCopy()
	}
	return budget.RequiredSnapshot()
}

// runWithinCostLimits runs the advance copy of a volume or database, unless its pause would be too long anyway or an update would wait too long.
func (c *localGroup) runWithinCostLimits(ctx context.Context, s *state.State, x *groupStore, work func(context.Context) error) error {
	_, freezes := c.manager.cfg.Writers(s, x.instance)
	switch {
	case snapshots.IsArchiving(x.instance):
	case c.request.Before > 0:
		return c.manager.WithinAllowance(ctx, s, x.instance, c.request.Before, work)
	case c.request.Every == 0 && x.part.Wanted: // a user has asked for this snapshot, and may have removed the cause of earlier refusals
		c.manager.forecasts.Forget(x.instance.CustodyKey())
	case freezes && x.instance.Phase == state.Active:
		if err := c.manager.checkCostBeforeCopy(ctx, s, x.instance, x.allowed); err != nil {
			return x.wrapError(err)
		}
	}
	return work(ctx)
}

// dropStoresExceedingPause drops each volume or database whose capture would end too late, given that the quicker ones are captured first.
func (c *localGroup) dropStoresExceedingPause(ctx context.Context) {
	frozen := c.storesWithMethod(captureByFreeze)
	for _, x := range frozen {
		if time.Since(x.forecastAt) > pauseForecastValidity {
			x.forecast, _ = c.manager.forecastPause(ctx, c.manager.cfg.Cluster.State(), x.instance, x.dumped.Snapshot)
		}
	}
	slices.SortStableFunc(frozen, compareByPredictedPause)
	var before time.Duration
	for _, x := range frozen {
		withOthers := x.forecast
		withOthers.Walk += before
		if x.err = x.wrapError(forecast.Judge(x.allowed, withOthers)); x.err == nil {
			before = withOthers.Pause()
		}
	}
}

func compareByPredictedPause(x, y *groupStore) int {
	return cmp.Or(cmp.Compare(x.forecast.Pause(), y.forecast.Pause()), cmp.Compare(x.dumped.Snapshot.Size, y.dumped.Snapshot.Size))
}

// checkSpaceForSecondCopy returns an error if the default hourly snapshots of r's application would leave too little space on this node's disk.
// Host paths count only for each other, so that a large one does not cost the volumes their second copy.
func (m *Manager) checkSpaceForSecondCopy(ctx context.Context, s *state.State, r state.Instance) error {
	space, err := disk.SpaceAt(m.cfg.Dir)
	if err != nil {
		return err
	}
	isHostPath := r.Spec.HostPath != ""                                               // it may be on another disk
	if all := space.Size - space.Free; !isHostPath && space.Disk().Spares(all, all) { // even a copy of everything on the disk would fit
		return nil
	}
	var size, growth int64
	for _, store := range query.StoresOf(s, r.System, r.Service) {
		if store.Node != m.cfg.Node || !s.PolicyOf(store.CustodyKey()).SecondCopy || store.Spec.HostPath != "" && !isHostPath {
			continue
		}
		t, _ := m.cfg.Target(s, store) // only the data directory is needed, which is set even after an error
		used := disk.Used(ctx, t.Instance.StateDir)
		if store.Spec.HostPath != "" {
			files, _ := hostpath.Measure(ctx, store.Spec.HostPath, space.Size) // its snapshot reports a path that cannot be opened
			used = files.Bytes
		}
		held, _ := s.NewestSnapshot(store.CustodyKey(), func(x state.Snapshot) bool { return slices.Contains(x.Holders, m.cfg.Node) })
		size += used
		growth += max(used-held.Size, 0)
	}
	if !space.Disk().Spares(size, growth) && m.cfg.EvictPackages != nil {
		m.cfg.EvictPackages(ctx, budget.Comfort(space.Size)+growth)
		space, err = disk.SpaceAt(m.cfg.Dir)
	}
	if err != nil || space.Disk().Spares(size, growth) {
		return err
	}
	return fmt.Errorf("a second copy of %s would leave too little space on the disk of %s, which has %s free: %w", units.Bytes(size), m.cfg.Name, units.Bytes(space.Free), syscall.ENOSPC)
}
