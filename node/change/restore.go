package change

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/gc"
	"github.com/isonomia-mesh/isonomia/node/data/recovery"
	"github.com/isonomia-mesh/isonomia/node/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/leader"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// reconcile.PlanRestore decides what a restore does. This file hands the plan to the code of its method.

// Restorer restores snapshots and promotes replicas. It also makes the plans that dry runs of these, and of snapshots, show.
type Restorer struct {
	Cluster      *cluster.Client
	Agent        *agent.Agent
	States       *data.Store
	Store        *snapshotstore.Store
	Deployer     *Deployer
	Snapshots    *snapshotter.Snapshotter
	Collector    *gc.Collector
	Recoverer    *recovery.Recoverer
	ManagersKeys func(state.Cluster) ([][]byte, error)
	Emit         func(api.Event)
	Log          *slog.Logger
}

// startPatience is how long a restore waits for a start to succeed or fail. A service with damaged data starts again and again.
const startPatience = 10 * time.Second

// Restore restores one service, or several together, and returns when that has succeeded or failed.
func (n *Restorer) Restore(ctx context.Context, req api.RestoreRequest) (api.Restored, error) {
	req.System, req.By = cluster.SystemOf(req.System), access.Asker(ctx, req.By)
	warnings := plan.DescribeCommandsEndedByRestore(n.Cluster.State(), req.System, append(req.With.Services(), req.Service))
	done, err := n.restoreAsAsked(ctx, req)
	done.Warning = strings.Trim(strings.Join(append(warnings, done.Warning), "; "), "; ")
	return done, err
}

func (n *Restorer) restoreAsAsked(ctx context.Context, req api.RestoreRequest) (api.Restored, error) {
	n.awaitStart(ctx, req)
	if len(req.With.All()) > 0 {
		return n.restoreTogether(ctx, req)
	}
	if !req.At.IsZero() {
		snap, err := n.CopySnapshot(ctx, api.CopySnapshotRequest{System: req.System, Service: req.Service, Generation: req.Generation, At: req.At})
		if err != nil {
			return api.Restored{}, err
		}
		req.At, req.Service, req.Generation = time.Time{}, snap.Service, snap.Generation
	}
	req, err := n.copySnapshotFromFormerName(ctx, req)
	if err != nil {
		return api.Restored{}, err
	}
	done, err := snapshotter.BetweenCycles(ctx, n.Cluster.Raft.State, req.System, req.Service, func() (api.Restored, error) { return n.restore(ctx, req) })
	if isTakeOver := req.TakeOver && done.Node == ""; err == nil && isTakeOver && !done.Undeployed && !req.MoreFollow {
		err = n.awaitTakenOver(ctx, req.System, req.Service)
		done.Destination = view.Destination(n.Cluster.Raft.State(), req.System)
	}
	return done, err
}

const (
	// placementPatience is how long a take-over waits for the leader to place its service.
	placementPatience = time.Minute
	// partialPlacementPatience replaces it while the system has other data on a dead node, which the leader may need to place anything.
	partialPlacementPatience = 3 * time.Second
)

// awaitTakenOver waits until the services that a take-over has moved run, as far as they can without other data that is on a dead node.
func (n *Restorer) awaitTakenOver(ctx context.Context, system, service string) error {
	failure := func(what string) error {
		return &api.Error{Code: api.CodeFailed, Where: service, Message: service + " was taken over, but " + what, Hint: "The cluster keeps trying, so do not repeat the take-over. See isonomia status."}
	}
	s := n.Cluster.Raft.State()
	isToCome := func(r state.Instance) bool {
		return r.Service != service && !r.IsMirror() && reconcile.IsStranded(s, r)
	}
	isPartial, patience := slices.ContainsFunc(s.SystemInstances(system), isToCome), placementPatience
	if isPartial {
		patience = partialPlacementPatience
	}
	isPlaced := func() bool {
		s := n.Cluster.Raft.State()
		r, err := reconcile.StateInstance(s, system, service)
		return err == nil && !s.Nodes.At(r.Node).Down
	}
	if !wait.Retry(ctx, patience, 50*time.Millisecond, isPlaced) && !isPartial {
		return failure("no node runs it yet")
	}
	for range wait.Changes(ctx, n.Cluster.Raft.Watch) {
		s := n.Cluster.Raft.State()
		pending := state.PendingReplacements(s, system)
		in, _ := s.Intent(system, s.Systems.At(system).Intent)
		if len(pending) == 0 {
			return nil
		}
		// Until the intent is stuck, the leader may fall back to an older snapshot.
		if in.Outcome == state.Stuck && slices.ContainsFunc(pending, func(r state.Instance) bool { return r.Phase == state.Failed }) {
			return failure("a service has failed: " + in.Reason)
		}
	}
	return ctx.Err()
}

func (n *Restorer) awaitStart(ctx context.Context, req api.RestoreRequest) {
	wait.Retry(ctx, startPatience, 50*time.Millisecond, func() bool {
		inst, err := view.StateInstance(n.Cluster.Raft.State(), req.System, req.Service)
		return err != nil || inst.Halted != "" || n.Cluster.Raft.State().IsLost(inst.CustodyKey()) || n.Cluster.Raft.State().Nodes.At(inst.Node).Down ||
			!slices.Contains([]state.Phase{state.Planned, state.Prepared, state.Starting}, inst.Phase)
	})
}

func (n *Restorer) restore(ctx context.Context, req api.RestoreRequest) (api.Restored, error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return api.Restored{}, err
	}
	s = n.withNomineeOf(ctx, s, req)
	p, err := decideRestore(s, req)
	if err != nil {
		return api.Restored{}, err
	}
	source := api.RestoreSource{Generation: p.Source.Generation}
	if p.Method == reconcile.RestoreByPromotion {
		source.Promotion = toAPIPromotion(s, p.Instance.CustodyKey(), p.Heir)
	}
	if err := checkAsPlanned(req, source); err != nil {
		return api.Restored{}, err
	}
	return rpc.On(ctx, callRestore, n.Cluster.All, cmp.Or(p.LedBy, n.Cluster.Self), req, func(ctx context.Context, req api.RestoreRequest) (api.Restored, error) {
		switch p.Method {
		case reconcile.RestoreByPromotion:
			return n.promoteReplica(ctx, s, p, req.Force)
		case reconcile.RestoreByTakeOver:
			return n.failOverFromSnapshot(ctx, s, p, req)
		}
		if self := s.Nodes.At(n.Cluster.Self); !self.Server { // a manager of the previous release expects the data's node to restore without a deployment
			return api.Restored{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: the worker %s has been upgraded, and cannot lead a restore", self.Name),
				Hint: fmt.Sprintf("Run the command on an upgraded manager, or add --node %s.", self.Name)}
		}
		return n.restoreAsDeployment(ctx, s, []reconcile.RestorePlan{p}, req)
	})
}

// withNomineeOf offers a take-over the best copy of a server whose node is down, before any snapshot.
func (n *Restorer) withNomineeOf(ctx context.Context, s *state.State, req api.RestoreRequest) *state.State {
	r, _ := reconcile.StateInstance(s, req.System, reconcile.PresentService(s, req.System, req.Service)) // decideRestore refuses what is not there
	return n.withPromotionCandidates(ctx, s, func(component, node string) bool { return component == r.DataKey() && s.Nodes.At(node).Down })
}

// decideRestore returns the plan of a request, for the restore and for its dry run.
func decideRestore(s *state.State, req api.RestoreRequest) (reconcile.RestorePlan, error) {
	if !req.At.IsZero() {
		return reconcile.RestorePlan{}, &api.Error{Code: api.CodeUsage, Message: "a point-in-time restore takes two requests: the first creates a snapshot of the data as it was at that time, and only the restore of that snapshot can be planned", Hint: "Copy the snapshot first."}
	}
	p, err := view.RefusalAsAPI(reconcile.PlanRestore(s, reconcile.RestoreRequest{System: req.System, Service: req.Service, Generation: req.Generation, TakeOver: req.TakeOver}))
	if err != nil || p.Method != reconcile.RestoreByTakeOver {
		return p, err
	}
	if remedy, stays := health.Unplaceable(health.Remedies(parsed.Model, s, req.System, time.Now()), p.Instance.Service); stays {
		return p, &api.Error{Code: api.CodeConflict, Message: "nothing was changed: a take-over would not bring " + p.Instance.Service + " back", Hint: remedy.Message}
	}
	return p, checkAdaptation(p.After(s), req.System, func(component string) bool { return component == p.Instance.CustodyKey() })
}

// checkLoads refuses instances whose servers cannot load the data that they would get, or whose host paths may not be replaced.
func checkLoads(s *state.State, instances []state.InstanceSpec, returns []state.Return) error {
	if e := inventory.CheckLoads(s, instances, returns); e != nil {
		return &api.Error{Code: api.CodeConflict, Message: e.Error(), Hint: e.Hint()}
	}
	for _, r := range instances {
		if slices.ContainsFunc(returns, func(x state.Return) bool { return x.Service == r.Service && x.Snapshot != "" }) {
			if _, err := view.RefusalAsAPI(r, reconcile.CheckHostPathRestore(s, r)); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkAdaptation is checkLoads for the places that the leader would give some components in the State then.
func checkAdaptation(then *state.State, system string, concerns func(component string) bool) error {
	in, _ := then.Intent(system, then.Systems.At(system).Intent)
	m, _ := plan.ComposeIntent(parsed.Model, then, in) // the leader reports a model that cannot be composed
	return checkLoads(then, slices.DeleteFunc(m.Instances, func(r state.InstanceSpec) bool { return !concerns(r.CustodyKey()) }), nil)
}

// checkAsPlanned refuses a source that is worse than the one that the user agreed to.
func checkAsPlanned(req api.RestoreRequest, source api.RestoreSource) error {
	if source.IsNoWorseThan(req.Planned) {
		return nil
	}
	return outdatedPlan("the copy of " + req.Service + " that the plan would use is no longer reachable")
}

// failOverFromSnapshot restarts a service whose node is down on another node, from a snapshot, at an operator's request.
func (n *Restorer) failOverFromSnapshot(ctx context.Context, s *state.State, p reconcile.RestorePlan, req api.RestoreRequest) (out api.Restored, err error) {
	lease, err := n.awaitLeaseExpiry(ctx, p, req.Force)
	if err != nil {
		return out, err
	}
	cmd := p.TakeOver(s, lease, req.Generation != 0, time.Now().UTC())
	if err := n.Cluster.Propose(ctx, cmd); err == nil {
		n.Emit(leader.Event(n.Cluster.Raft.State(), cmd))
	} else if !n.hasFailedOverToSnapshot(ctx, p.Instance, p.Source) { // the proposal may fail because the leader, which waits for the same lease to expire, has done the failover first
		return out, err
	}
	out = api.Restored{Service: p.Instance.Service, Generation: p.Source.Generation, Size: p.Source.Size, Undeployed: p.Instance.Key == ""}
	if lease.MayRun {
		out.MayRunOn = p.Holder.Name
	}
	return out, nil
}

// hasFailedOverToSnapshot reports whether r's service has failed over and continued from this snapshot since r was planned.
func (n *Restorer) hasFailedOverToSnapshot(ctx context.Context, r state.Instance, snap state.Snapshot) bool {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return false
	}
	line := s.Custody.At(r.CustodyKey()).Timeline
	again, _ := s.SnapshotByID(r.CustodyKey(), snap.ID) // a failover starts a new timeline (data history), with a new catalogue entry for the restored snapshot
	return line != r.Spec.Timeline && again.Timeline == line
}

// awaitLeaseExpiry waits until the lease of the node that is down has expired, if the plan requires that.
func (n *Restorer) awaitLeaseExpiry(ctx context.Context, p reconcile.RestorePlan, force bool) (lease reconcile.LeaseWait, err error) {
	for s := n.Cluster.Raft.State(); err == nil; s, err = n.Cluster.Raft.Wait(ctx, s.Index+1) {
		if lease, err = view.RefusalAsAPI(p.Lease(s, force)); err != nil || lease.Term == 0 {
			break
		}
	}
	return lease, err
}

// PlanWholeRestore selects what to restore, and returns one request for each application. It fails if the plan of any of several restores fails.
func (n *Restorer) PlanWholeRestore(ctx context.Context, asked api.WholeRestoreRequest) ([]api.RestoreRequest, error) {
	req := api.RestoreRequest(asked)
	req.System = cluster.SystemOf(req.System)
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return nil, err
	}
	status := view.Status(s, req.System, nil)
	switch {
	case !req.At.IsZero(), req.Service == "" && (req.Generation != 0 || req.With != nil), req.TakeOver && req.With != nil:
		return nil, &api.Error{Code: api.CodeUsage, Message: `"generation" and "with" need a service, a take-over cannot have "with", and "at" needs a copy first`}
	case req.With != nil:
		return n.restoreOfApplication(ctx, req, status.ManagedStores())
	case req.Service != "":
		return []api.RestoreRequest{req}, nil
	case req.TakeOver:
		return n.takeOverRequests(ctx, s, status, req.Force)
	}
	managed, stores := status.ManagedStores(), api.Stores{}
	for _, snap := range api.NewestSnapshots(view.Snapshots(s, req.System, "")) {
		store := api.Store{Service: cmp.Or(snap.InheritedBy, snap.Service)}
		if slices.Contains(managed, store) && !slices.Contains(stores, store) && snap.Carrier == "" { // a database returns with its server
			stores = append(stores, store)
		}
	}
	if len(stores) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "no service has a snapshot to restore", Hint: "See isonomia snapshots."}
	}
	return n.groupRestores(ctx, req.System, stores)
}

// takeOverRequests returns a take-over (a restore on another node) for each volume or database whose node is down. It fails if any plan fails.
func (n *Restorer) takeOverRequests(ctx context.Context, s *state.State, status api.Status, force bool) (each []api.RestoreRequest, _ error) {
	var stranded []string
	for _, in := range status.Instances {
		if in.Stranded && in.Carrier == "" {
			stranded = append(stranded, n.servicesToTakeOver(ctx, status, in)...)
		}
	}
	if len(stranded) == 0 {
		stranded = reconcile.UndeployedToTakeOver(parsed.Model, s, status.System)
	}
	if len(stranded) == 0 {
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("there is nothing to take over: no data of system %s is on a node that is down", status.System),
			Hint: "See isonomia status."}
	}
	for _, service := range stranded {
		req := api.RestoreRequest{System: status.System, Service: service, TakeOver: true, Force: force}
		if _, err := n.PreviewRestore(ctx, req); api.CodeOf(err) == api.CodeNotFound && len(stranded) > 1 {
			return nil, &api.Error{Code: api.CodeNotFound, Message: cluster.AsError(err).Message,
				Hint: "nothing was done. Start the failed node again. If that machine is gone for good, isonomia remove restarts the services whose data has a copy elsewhere"}
		} else if err != nil {
			return nil, err
		}
		each = append(each, req)
	}
	return each, nil
}

// servicesToTakeOver returns the service of an instance on a dead node or, for a mirror disk without a replica, the services that use the disk.
func (n *Restorer) servicesToTakeOver(ctx context.Context, status api.Status, in api.Instance) (services []string) {
	if in.Container != state.MirrorContainer {
		return []string{in.Service}
	}
	if _, err := n.PreviewRestore(ctx, api.RestoreRequest{System: in.System, Service: in.Service, TakeOver: true}); api.CodeOf(err) != api.CodeNotFound {
		return []string{in.Service}
	}
	for _, store := range status.Instances {
		if store.Stranded && store.Carrier == in.Service {
			services = append(services, store.Service)
		}
	}
	return services
}
