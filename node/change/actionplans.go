package change

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// The plans of drain, snapshot and restore describe, for the user, the same decisions that the actions use: decideDrain, Source and
// decideRestore.

type actionPlan struct{ api.ActionPlan }

func newActionPlan(format string, args ...any) *actionPlan {
	return &actionPlan{api.ActionPlan{Summary: fmt.Sprintf(format, args...), Steps: []string{}, Warnings: []string{}, Plans: []api.Plan{}}}
}

func (p *actionPlan) stepf(format string, args ...any) {
	p.Steps = append(p.Steps, fmt.Sprintf(format, args...))
}

func (p *actionPlan) warnf(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

func DrainPlan(s *state.State, req api.DrainRequest, memory plan.MemoryUse, visible func(system string) bool) (api.ActionPlan, error) {
	node, then, err := decideDrain(s, req, visible)
	if err != nil {
		return api.ActionPlan{}, err
	}
	plans, err := WhatIf(s, then, nil, memory, visible)
	if err != nil {
		return api.ActionPlan{}, err
	}
	p := newActionPlan("Drain %s", node.Name)
	if req.Undo {
		p.Summary = "Undo the drain of " + node.Name
	}
	p.Plans = slices.DeleteFunc(plans, func(x api.Plan) bool { return x.Empty && len(x.Warnings) == 0 })
	switch {
	case req.Undo && !node.Draining:
		p.stepf("%s is not drained, so nothing changes.", node.Name)
	case req.Undo:
		p.stepf("Instances can be placed on %s again. Instances that moved to other nodes do not move back.", node.Name)
	case node.Draining:
		p.stepf("%s is drained already.", node.Name)
	default:
		p.stepf("No instances are placed on %s until the drain is undone.", node.Name)
		p.stepf("The node's instances move to other nodes, with their data. Instances that cannot run on any other node are stopped.")
	}
	return p.ActionPlan, nil
}

func (n *Restorer) PreviewSnapshot(ctx context.Context, req api.SnapshotRequest) (api.ActionPlan, error) {
	return n.previewOnLeaderState(ctx, req.System, req.Service, func(s *state.State) (api.ActionPlan, error) {
		r, err := snapshotter.Source(s, cluster.SystemOf(req.System), req.Service)
		if err != nil {
			return api.ActionPlan{}, err
		}
		p := snapshotPlan(s, r, n.Agent.FrozenForSnapshot)
		p.With = n.Snapshots.GroupMembers(s, r, req.With)
		return p, nil
	})
}

// previewOnLeaderState makes a plan on the leader's State. Like the action, it waits while the service falls asleep or wakes.
func (n *Restorer) previewOnLeaderState(ctx context.Context, system, service string, preview func(*state.State) (api.ActionPlan, error)) (api.ActionPlan, error) {
	return snapshotter.BetweenCycles(ctx, n.Cluster.Raft.State, cluster.SystemOf(system), service, func() (api.ActionPlan, error) {
		s, err := n.Cluster.Read(ctx)
		if err != nil {
			return api.ActionPlan{}, err
		}
		p, err := preview(s)
		view.PrepareActionPlan(&p, view.Reader(s, cluster.SystemOf(system)))
		return p, err
	})
}

func snapshotPlan(s *state.State, r state.Instance, frozen func(*state.State, state.Instance) ([]string, bool)) api.ActionPlan {
	p := newActionPlan("Take a snapshot of %s on %s", r.Service, s.NodeName(r.Node))
	if snap, _, stored := state.InStore(s, r); stored {
		p.stepf("Nothing is copied: %s is sleeping, and its data is already in snapshot %d.", r.Service, snap.Generation)
		return p.ActionPlan
	}
	switch writers, freezes := frozen(s, r); {
	case r.Phase != state.Active:
		p.stepf("The data is copied. %s is not running, and cannot start until the copy is complete.", r.Service)
	case r.CopiesLive() || freezes && len(writers) == 0:
		p.stepf("The data is copied while it is in use. Nothing is interrupted.")
	case freezes:
		p.stepf("The data is copied while it is in use.")
		p.stepf("Data that changed during the copy is copied during a pause of %s. Clients wait until the pause ends.", serviceNamesOfInstances(s, writers))
	default:
		p.stepf("The data is copied while %s runs.", r.Service)
		p.stepf("%s stops, the data that changed during the copy is copied, and the service starts again.", r.Service)
	}
	p.stepf("The copy is kept as a snapshot, unless the newest snapshot already has the same data.")
	return p.ActionPlan
}

func serviceNamesOfInstances(s *state.State, instances []string) string {
	names := map[string]bool{}
	for _, key := range instances {
		names[s.Instances.At(key).Service] = true
	}
	return strings.Join(state.SortedKeys(names), ", ")
}

func (n *Restorer) PreviewRestore(ctx context.Context, req api.RestoreRequest) (api.ActionPlan, error) {
	req.System = cluster.SystemOf(req.System)
	n.awaitStart(ctx, req)
	return n.previewOnLeaderState(ctx, req.System, req.Service, func(s *state.State) (api.ActionPlan, error) {
		p, err := restorePlan(n.withNomineeOf(ctx, s, req), req)
		r, _ := reconcile.StateInstance(s, req.System, req.Service) // the error is ignored: without an instance the plan promotes no replica, so r is not used
		n.warnAboutPromotionCandidate(ctx, s, r.DataKey(), &p)
		p.Warnings = append(p.Warnings, plan.DescribeCommandsEndedByRestore(s, req.System, append(req.With.Services(), req.Service))...)
		if err == nil {
			err = n.addHostPathChange(ctx, s, req, &p)
		}
		return p, err
	})
}

func restorePlan(s *state.State, req api.RestoreRequest) (api.ActionPlan, error) {
	req, err := resolveSnapshotGroup(s, req)
	if err != nil {
		return api.ActionPlan{}, err
	}
	s, req, _ = resolveFormerName(s, req)
	d, err := decideRestore(s, req)
	if err != nil {
		return api.ActionPlan{}, err
	}
	if d.Method == reconcile.RestoreByPromotion {
		return describeFailoverPromotion(s, d, req.Force)
	}
	r, snap := d.Instance, d.Source
	p := newActionPlan("Restore %s from snapshot %d, taken at %s", r.Service, snap.Generation, snap.At.UTC().Format("2006-01-02 15:04:05 UTC"))
	p.Generation = snap.Generation
	p.At = snap.At
	p.Lost = d.Present == reconcile.LostAlready
	if snap.Bad() {
		p.warnf("snapshot %d has failed its verification: %s", snap.Generation, snap.Verification.Reason)
	}
	if !state.HeldByOther(s, snap, "") {
		p.warnf("none of the nodes that are up is known to have a copy of snapshot %d", snap.Generation)
	}
	switch d.Method {
	case reconcile.RestoreByTakeOver:
		err = p.addTakeOverSteps(s, d, req.Force)
	case reconcile.RestoreByDeployment:
		var c change
		c, err = planChange(s, restorePlanRequest(s, r, snap), nil)
		p.Plans = append(p.Plans, apiPlan(s, c))
		p.addDataReplacementSteps(s, d)
	}
	if err == nil && d.Method != reconcile.RestoreByTakeOver {
		err = p.addSnapshotGroupMembers(s, snap, req.With)
	}
	return p.ActionPlan, err
}

func (p *actionPlan) addDataReplacementSteps(s *state.State, d reconcile.RestorePlan) {
	r := d.Instance
	if len(d.Stops) > 0 {
		p.stepf("Services that use %s stop first: %s.", r.Service, serviceNamesOfInstances(s, d.Stops))
	}
	if r.Phase == state.Active {
		p.stepf("%s on %s stops.", r.Service, s.NodeName(r.Node))
	}
	if d.Present == reconcile.SavedAlready {
		present, _, _ := state.InStore(s, r)
		p.stepf("The service's current data remains available in snapshot %d.", present.Generation)
	} else {
		p.stepf("The service's current data is saved as a snapshot, as far as it can be read.")
	}
	p.stepf("The data is replaced with the contents of snapshot %d. If the restore fails, the data stays as it was.", d.Source.Generation)
	if r.Phase != state.Sleeping {
		p.stepf("The stopped services start again.")
	}
}

func (p *actionPlan) addTakeOverSteps(s *state.State, d reconcile.RestorePlan, force bool) error {
	r, holder := d.Instance, d.Holder
	if r.OnMirror() && slices.ContainsFunc(s.Carried(r.Carrier), func(other string) bool { return other != r.CustodyKey() }) {
		p.warnf("%s starts only after the data of all other services on its mirrored disk has been taken over too", r.Service)
	}
	lease, err := view.RefusalAsAPI(d.Lease(s, force))
	if err != nil {
		return err
	}
	if lease.Term > 0 {
		p.stepf("The cluster waits until %s can no longer be running on %s: its lease expires within %v.", r.Service, holder.Name, lease.Term)
	}
	if holder.Down {
		p.stepf("%s continues on another node from snapshot %d.", r.Service, d.Source.Generation)
	} else {
		p.stepf("%s continues on a new mirror from snapshot %d. The old disk, which cannot be mounted, stays on %s until you run isonomia gc.", r.Service, d.Source.Generation, holder.Name)
	}
	if d.Present == reconcile.LeftOnHolder {
		p.warnf("the current data is not saved first: data written on %s after the snapshot was taken stays only on that node", holder.Name)
	}
	if d.Heir.Node != "" {
		p.warnf("the replica on %s has newer data, which is discarded too; to promote that replica instead, run the take-over without a snapshot number", s.NodeName(d.Heir.Node))
	}
	if lease.MayRun {
		p.warnf("%s may still be running on %s: switch that machine off if you can", r.Service, holder.Name)
	}
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	moves, err := predictAPIWhatIfPlan(d.After(s), in)
	p.Plans = append(p.Plans, moves)
	return err
}

// WhatIf returns a plan for each visible system. then is s with the requested nodes marked as down or drained.
func WhatIf(s, then *state.State, quorum *api.Quorum, memory plan.MemoryUse, visible func(system string) bool) ([]api.Plan, error) {
	lost := quorum != nil && quorum.Lost
	if !lost {
		then = serving.Steered(plan.WithTakeOvers(then, time.Now()))
	}
	plans := []api.Plan{}
	for name, sys := range then.Systems.All() {
		in, ok := then.Intent(name, sys.Intent)
		if !ok || !visible(name) {
			continue
		}
		p, err := predictWhatIfPlan(then, in, lost, memory)
		if err != nil {
			return nil, err
		}
		p.Warnings = append(p.Warnings, health.ForecastHosts(s, then, p)...)
		p.Warnings = append(p.Warnings, memory.Warnings(then, p)...)
		plans = append(plans, toAPIWhatIfPlan(then, p, lost))
		if !lost { // the leader, too, places one system after the other
			then = plan.WithAdaptation(then, in, p)
		}
	}
	if lost && len(plans) == 0 { // the response is a list of plans, so reporting the lost quorum needs one
		plans = append(plans, api.Plan{System: api.DefaultSystem, Empty: true, Changes: []api.Change{}})
	}
	for i := range plans {
		plans[i].Quorum = quorum
		if lost {
			plans[i].Warnings = append(plans[i].Warnings, quorum.Message)
		}
	}
	return plans, nil
}

func predictAPIWhatIfPlan(then *state.State, in state.Intent) (api.Plan, error) {
	p, err := predictWhatIfPlan(then, in, false, nil)
	if err != nil {
		return api.Plan{}, err
	}
	return toAPIWhatIfPlan(then, p, false), nil
}

// predictWhatIfPlan returns what would happen to the instances of a deployment in the hypothetical State.
func predictWhatIfPlan(then *state.State, in state.Intent, quorumLost bool, memory plan.MemoryUse) (diff.Plan, error) {
	if quorumLost {
		return health.WithoutQuorum(then, in.System), nil
	}
	p, diags := memory.Repair(config.ParseKnown, then, in, nil)
	if diags.HasErrors() {
		return p, InvalidModel(diags, in.Source)
	}
	for _, r := range view.DrainedReplicas(then, in.System) {
		if !r.Stays { // the plan already warns about the replicas that stay on a drained node
			p.Warnings = append(p.Warnings, r.Message)
		}
	}
	return p, nil
}

func toAPIWhatIfPlan(then *state.State, p diff.Plan, quorumLost bool) api.Plan {
	out := apiPlan(then, change{plan: p, same: quorumLost || p.Empty()})
	if quorumLost {
		out.Outlook, out.Changes = out.Changes, []api.Change{} // without a quorum, there is no leader to make these changes
	}
	return out
}
