package change

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// requestKindRestore is the request kind of a restore that runs as a deployment. State records it as an ordinary deploy.
const requestKindRestore = "restore"

// planRestore plans the current deployment again, with a service placed on the requested node and restored from a snapshot.
func planRestore(s *state.State, system string, req api.PlanRequest) (change, error) {
	if len(req.Services) != 1 {
		return change{}, &api.Error{Code: api.CodeUsage, Message: "a restore onto a specified node works for only one service at a time"}
	}
	name := req.Services[0]
	to, err := cluster.MemberNamed(s, req.Node)
	if err != nil {
		return change{}, err
	}
	asked := reconcile.RestoreRequest{System: system, Service: name, Generation: req.Snapshot, Onto: to.ID}
	if source, _, former := reconcile.FormerSource(s, asked); former {
		return change{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("snapshot %d was taken under the service's former name %s, so it cannot be restored and moved to another node in one step", source.Generation, source.Service),
			Hint: "Restore the snapshot without --node first."}
	}
	p, err := view.RefusalAsAPI(reconcile.PlanRestore(s, asked))
	if err != nil {
		return change{}, err
	}
	why := fmt.Sprintf("restore %s@%d onto %s", name, p.Source.Generation, to.Name)
	named := map[string]bool{name: true}
	for _, store := range req.With {
		if named[store.Service] {
			return change{}, &api.Error{Code: api.CodeUsage, Message: store.Service + " is named twice"}
		}
		named[store.Service] = true
		mate, err := decideRestore(s, api.RestoreRequest{System: system, Service: store.Service, Generation: store.Generation})
		if err != nil {
			return change{}, err
		}
		p.With = append(p.With, mate.Source)
		why += fmt.Sprintf(", with %s@%d", store.Service, mate.Source.Generation)
	}
	return planRestoreOnNamedNode(s, p, why)
}

func planRestoreOnNamedNode(s *state.State, p reconcile.RestorePlan, why string) (change, error) {
	system, name, to := p.Instance.System, p.Instance.Service, s.Nodes.At(p.Node)
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	m, diags := p.Compose(parsed.Model, s, in)
	if diags.HasErrors() {
		return change{}, InvalidModel(diags, in.Source)
	}
	if slices.ContainsFunc(m.Instances, func(r state.InstanceSpec) bool { return r.Service == name && r.Node != to.ID }) {
		return change{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s may not run on %s", name, to.Name),
			Hint: "Check the model's distribution, the services that must be on the same node, and isonomia members."}
	}
	return newChange(s, system, m, diff.Draft{Kind: state.KindDeploy, Source: in.Source, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: in.Scaled,
		Origin: in.Origin, Why: why, Restores: p.Source.Generation != 0}), checkLoads(s, m.Instances, m.Returns)
}

// restoreAsDeployment restores the data of several services on their present nodes, as one deployment. The services that use the data stop first, and their clients
// wait. If one restore fails, all are rolled back.
func (n *Restorer) restoreAsDeployment(ctx context.Context, s *state.State, plans []reconcile.RestorePlan, asked api.RestoreRequest) (api.Restored, error) {
	began := time.Now().UTC()
	var sources []state.Snapshot
	changes := map[string]*api.HostPathChange{}
	for _, p := range plans {
		sources = append(sources, p.Source)
		if change, err := compareHostPath(ctx, n.Cluster, n.Agent, p.Instance, p.Source); err != nil {
			return api.Restored{}, err
		} else if change != nil {
			changes[p.Instance.Service] = change
		}
		fetchesItself := p.Instance.Node != n.Cluster.Self && (len(plans) > 1 || slices.Contains(p.Source.Holders, p.Instance.Node))
		if fetchesItself {
			continue
		}
		if err := n.States.Reach(ctx, n.Cluster.Raft.State(), p.Source); err != nil { // the snapshot is unreachable, so fail before the deployment begins
			return api.Restored{}, err
		}
	}
	req := restorePlanRequest(n.Cluster.Raft.State(), plans[0].Instance, sources[0])
	for _, source := range sources[1:] {
		req.With = append(req.With, api.Store{Service: source.Service, Generation: source.Generation})
	}
	rep, err := n.planAndDeploy(ctx, Submission{PlanRequest: req, By: asked.By, Continues: asked.Continues}, func(now *state.State) error {
		if r, err := reconcile.StateInstance(now, req.System, req.Services[0]); err == nil && r.Halted != "" && plans[0].Instance.Halted == "" {
			return HaltedError(r.Service, r.Halted) // stopped meanwhile, and the deployment would start it
		}
		return nil
	})
	if err != nil {
		return api.Restored{}, err
	}
	in, pause, err := n.awaitDeploymentOutcome(ctx, servicesStoppedByRestores(s, plans), rep)
	if err == nil && in.Outcome == state.RolledBack {
		in, err = n.awaitUndo(ctx, in)
	}
	if err != nil {
		return api.Restored{}, err
	}
	if in.Outcome != state.Settled {
		return api.Restored{}, failedRestoreError(n.Cluster.Raft.State(), in, sources)
	}
	var all []api.Restored
	for _, p := range plans {
		out := n.fetchRestoreRemarks(ctx, p.Instance, began)
		out.Service = p.Instance.Service
		out.Node = s.NodeName(p.Instance.Node)
		out.Generation = p.Source.Generation
		out.Size = p.Source.Size
		out.Pause = pause
		out.HostPath = changes[out.Service]
		out.Safety, out.Now = p.Recorded(s, n.Cluster.Raft.State())
		all = append(all, out)
	}
	all[0].Warning = reconcile.Disagreement(s, sources)
	if len(all) > 1 {
		all[0].With = new(all[1:])
	}
	return all[0], nil
}

// awaitUndo waits until the rollback of a failed restore has put the previous data back. It returns the failed deployment, as stuck if the rollback is.
func (n *Restorer) awaitUndo(ctx context.Context, failed state.Intent) (state.Intent, error) {
	s := n.Cluster.Raft.State()
	undo, _, err := n.awaitDeploymentOutcome(ctx, nil, api.DeployReply{System: failed.System, Intent: s.Systems.At(failed.System).Intent, Index: s.Index})
	if undo.Outcome == state.Stuck {
		failed.Outcome = state.Stuck
	}
	return failed, err
}

// failedRestoreError says what has happened to the data in a restore whose deployment did not succeed.
func failedRestoreError(s *state.State, in state.Intent, sources []state.Snapshot) error {
	if in.Outcome == state.Superseded {
		return &api.Error{Code: api.CodeConflict, Message: "another change began before the restore had finished, so the data may or may not have been restored",
			Hint: fmt.Sprintf("See isonomia history --system %[1]s, and isonomia snapshots --system %[1]s.", sources[0].System)}
	}
	var services, numbers []string
	for _, snap := range sources {
		if s.Custody.At(snap.CustodyKey()).Node == "" && in.Outcome == state.Stuck {
			return &api.Error{Code: api.CodeRolledBack, Message: fmt.Sprintf("restoring snapshot %d failed, and %s does not have its previous data back yet: %s", snap.Generation, snap.Service, in.Reason),
				Hint: fmt.Sprintf("The previous data is saved, and the cluster keeps trying to put it back. See isonomia status --system %s.", snap.System)}
		}
		services = append(services, snap.Service)
		numbers = append(numbers, strconv.FormatUint(snap.Generation, 10))
	}
	return &api.Error{Code: api.CodeRolledBack, Hint: fmt.Sprintf("See isonomia history --system %s.", sources[0].System),
		Message: fmt.Sprintf("the data of %s is unchanged: restoring snapshot %s failed: %s", strings.Join(services, " and "), strings.Join(numbers, " and "), cmp.Or(in.Reason, string(in.Outcome)))}
}

func restorePlanRequest(s *state.State, r state.Instance, snap state.Snapshot) api.PlanRequest {
	return api.PlanRequest{System: r.System, Kind: requestKindRestore, Services: []string{r.Service}, Node: s.NodeName(r.Node), Snapshot: snap.Generation}
}

// planAndDeploy plans and deploys a request. It retries if the plan has become stale. check, if set, may refuse the State of each attempt.
func (n *Restorer) planAndDeploy(ctx context.Context, req Submission, check func(*state.State) error) (rep api.DeployReply, err error) {
	const attempts, retryPause = 3, 200 * time.Millisecond
	for attempt := 1; ; attempt++ {
		s, err := n.Cluster.Read(ctx)
		if err == nil && check != nil {
			err = check(s)
		}
		if err != nil {
			return rep, err
		}
		c, err := planChange(s, req.PlanRequest, nil)
		if err != nil {
			return rep, err
		}
		req.Origin, req.Proposal, req.Base, req.Digest = n.Cluster.Self, rand.Text(), c.plan.Base, c.plan.Digest
		rep, err = n.Deployer.submit(ctx, req)
		if e := (*api.Error)(nil); !errors.As(err, &e) || e.Code != api.CodeStale || attempt == attempts && !req.Continues {
			return rep, err
		}
		if attempt >= attempts {
			wait.For(ctx, retryPause)
		}
	}
}

func servicesStoppedByRestores(s *state.State, plans []reconcile.RestorePlan) (services []string) {
	for _, p := range plans {
		services = append(services, p.Instance.Service)
		for _, key := range p.Stops {
			if user := s.Instances.At(key); user.Phase == state.Active && !user.Job && user.OnDemand == nil {
				services = append(services, user.Service)
			}
		}
	}
	return services
}

// awaitDeploymentOutcome waits until a deployment has ended, and returns for how long some of the services were not active.
func (n *Restorer) awaitDeploymentOutcome(ctx context.Context, services []string, rep api.DeployReply) (in state.Intent, away time.Duration, err error) {
	if _, err := n.Cluster.Raft.Wait(ctx, rep.Index); err != nil {
		return in, 0, err
	}
	news, stop := n.Cluster.Raft.Watch()
	defer stop()
	var since time.Time
	for {
		s := n.Cluster.Raft.State()
		active := !slices.ContainsFunc(services, func(service string) bool {
			return !slices.ContainsFunc(s.ServiceInstances(rep.System, service), func(o state.Instance) bool { return o.Phase == state.Active })
		})
		switch {
		case !active && since.IsZero():
			since = time.Now()
		case active && !since.IsZero() && away == 0:
			away = time.Since(since)
		}
		if in, ok := s.Intent(rep.System, rep.Intent); !ok || in.Outcome.Final() || in.Outcome == state.Stuck {
			return in, away, nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return in, away, context.Cause(ctx)
		}
	}
}

// restoreRemarksRequest asks a service's node which data its restore has set aside or omitted.
type restoreRemarksRequest struct {
	System, Service string
	Age             time.Duration // time since the restore began; relative because clocks differ
}

// fetchRestoreRemarks asks r's node what its restore set aside or omitted. The restore has succeeded, so a failure is only logged.
func (n *Restorer) fetchRestoreRemarks(ctx context.Context, r state.Instance, began time.Time) (out api.Restored) {
	if r.Node == n.Cluster.Self {
		return n.localRestoreRemarks(ctx, r, began)
	}
	out, err := rpc.Ask(ctx, callRestoreRemarks, n.Cluster.Peers, r.Node, restoreRemarksRequest{System: r.System, Service: r.Service, Age: time.Since(began)})
	if err != nil {
		n.Log.Warn("cannot ask the node that restored the data whether the restore left anything out", "service", r.Service, "err", err)
	}
	return out
}

func (n *Restorer) localRestoreRemarks(ctx context.Context, r state.Instance, began time.Time) api.Restored {
	return api.Restored{SetAside: n.Agent.SetAside(ctx, r), Omitted: n.Agent.Omitted(r, began)}
}

func (n *Restorer) handleRestoreRemarks(ctx context.Context, req restoreRemarksRequest) (api.Restored, error) {
	r, err := view.StateInstance(n.Cluster.Raft.State(), req.System, req.Service)
	if err != nil {
		return api.Restored{}, err
	}
	return n.localRestoreRemarks(ctx, r, time.Now().Add(-req.Age)), nil
}

// The rest of this file restores several volumes and databases of an application together. A plan says which can go together, and the request names
// them.

// resolveSnapshotGroup reduces a restore to the services that can be restored together, and selects their snapshots from one snapshot group.
func resolveSnapshotGroup(s *state.State, req api.RestoreRequest) (api.RestoreRequest, error) {
	if req.With == nil {
		return req, nil
	}
	var with []reconcile.RestoreRequest
	for _, store := range *req.With {
		with = append(with, reconcile.RestoreRequest{System: req.System, Service: store.Service, Generation: store.Generation})
	}
	first := reconcile.RestoreRequest{System: req.System, Service: req.Service, Generation: req.Generation, TakeOver: req.TakeOver}
	all, err := view.RefusalAsAPI(reconcile.AtOneMoment(s, reconcile.RestoreMates(s, first, with)))
	if err != nil {
		return req, err
	}
	req.Generation = all[0].Generation
	req.With = &api.Stores{}
	for _, mate := range all[1:] {
		*req.With = append(*req.With, api.Store{Service: mate.Service, Generation: mate.Generation})
	}
	return req, nil
}

// restoreTogether restores several volumes and databases at once. If one of them cannot be restored, it refuses before any service stops.
func (n *Restorer) restoreTogether(ctx context.Context, asked api.RestoreRequest) (out api.Restored, _ error) {
	if !asked.At.IsZero() || asked.TakeOver {
		return out, &api.Error{Code: api.CodeUsage, Message: "a take-over or a point-in-time restore works for only one service at a time", Hint: "Leave out \"with\"."}
	}
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return out, err
	}
	req, err := resolveSnapshotGroup(s, asked)
	if err != nil {
		return out, err
	}
	if err := snapshotter.CheckGroup(req.Service, asked.With, req.With); err != nil {
		return out, err
	}
	var plans []reconcile.RestorePlan
	for _, store := range append(api.Stores{{Service: req.Service, Generation: req.Generation}}, *req.With...) {
		one := api.RestoreRequest{System: req.System, Service: store.Service, Generation: store.Generation}
		n.awaitStart(ctx, one)
		if one, err = n.copySnapshotFromFormerName(ctx, one); err != nil {
			return out, err
		}
		if s, err = n.Cluster.Read(ctx); err != nil {
			return out, err
		}
		p, err := decideRestore(s, one)
		if err != nil {
			return out, err
		}
		plans = append(plans, p)
	}
	return n.restoreAsDeployment(ctx, s, plans, asked)
}

// addSnapshotGroupMembers adds the services that are restored together with source, and warns if the snapshots are from different times.
func (p *actionPlan) addSnapshotGroupMembers(s *state.State, source state.Snapshot, mates *api.Stores) error {
	sources := []state.Snapshot{source}
	for _, store := range mates.All() {
		then, one, _ := resolveFormerName(s, api.RestoreRequest{System: source.System, Service: store.Service, Generation: store.Generation})
		mate, err := decideRestore(then, one)
		if err != nil {
			return err
		}
		sources = append(sources, mate.Source)
		p.With = append(p.With, api.Store{Service: store.Service, Generation: mate.Source.Generation})
	}
	if len(p.With) > 0 {
		p.stepf("This restore runs in one deployment with the restore of %s: either all are restored, or none is.", strings.Join(p.With.Services(), ", "))
	}
	if warning := reconcile.Disagreement(s, sources); warning != "" {
		p.warnf("%s", warning)
	}
	return nil
}

// groupRestores groups restores by application, so that each group uses snapshots from the same moment.
func (n *Restorer) groupRestores(ctx context.Context, system string, stores api.Stores) (groups []api.RestoreRequest, err error) {
	for len(stores) > 0 {
		group := api.RestoreRequest{System: system, Service: stores[0].Service, Generation: stores[0].Generation}
		if len(groups)+len(stores) > 1 { // a single restore reports its own errors
			if group, err = n.planRestoreGroup(ctx, group, stores[1:]); err != nil {
				return nil, err
			}
		}
		groups, stores = append(groups, group), stores[1:].Except(group.With)
	}
	return groups, nil
}

// planRestoreGroup adds to req those of rest that are restored with it, and selects their snapshots.
func (n *Restorer) planRestoreGroup(ctx context.Context, req api.RestoreRequest, rest api.Stores) (api.RestoreRequest, error) {
	req.With = &rest
	shown, err := n.PreviewRestore(ctx, req)
	if req.With = nil; len(shown.With) > 0 {
		req.Generation, req.With = shown.Generation, &shown.With
	}
	return req, err
}

// restoreOfApplication restores the named volumes and databases together. If only one is named, those of rest in its application are restored too.
func (n *Restorer) restoreOfApplication(ctx context.Context, req api.RestoreRequest, rest api.Stores) ([]api.RestoreRequest, error) {
	if len(*req.With) > 0 {
		rest = *req.With
	}
	group, err := n.planRestoreGroup(ctx, req, rest)
	if err == nil && len(group.With.All()) < max(len(*req.With), 1) {
		err = &api.Error{Code: api.CodeConflict, Hint: "See isonomia snapshots, or restore each volume or database separately.",
			Message: "--together is for several volumes or databases of one application, but found only " + strings.Join(append([]string{req.Service}, group.With.Services()...), ", ")}
	}
	return []api.RestoreRequest{group}, err
}
