package change

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// Previews copies the data of systems, and removes the systems that expire.
type Previews struct {
	*Restorer

	filling  sync.Mutex // held while a copy is made, because each needs the memory and disk space of its source
	removing locks.ByName
}

// FillOrder is a FillRequest whose caller has been checked, for the node that makes the copy.
type FillOrder struct {
	api.FillRequest
	// MayReadSource says that the caller may see the source's raw data, which may be in any error of its services.
	MayReadSource bool `json:"may_read_source"`
}

var (
	callDatabases = rpc.Call[string, []previews.Database]{Pattern: "POST /databases", From: rpc.Managers, Idempotent: true, Timeout: cluster.LeaderCallTimeout}
	// CallFill has a manager make the copy of a system. The response has one api.FillEvent in each line.
	CallFill = rpc.Call[FillOrder, rpc.Stream]{Pattern: "POST /fill-copy", From: rpc.Managers}
)

// PeerHandlers returns the handlers of the calls that need no server.
func (n *Previews) PeerHandlers() []rpc.Handler {
	return []rpc.Handler{rpc.Serve(callDatabases, n.Agent.DatabasesIn)}
}

// copiedPart is a part of the source with the volume of the copy that gets it.
type copiedPart struct {
	previews.Part
	target api.CopyVolume
}

// planCopy plans the copy of those volumes that have no data. It asks no node if there are none, so a copy can be updated whatever happens to its source.
func (n *Previews) planCopy(ctx context.Context, s *state.State, req api.CopyPlanRequest, mayReadSource bool) (p previews.Plan, parts []copiedPart, err error) {
	wanted := slices.DeleteFunc(slices.Clone(req.Volumes), func(v api.CopyVolume) bool { return timelines.HasData(s, req.System, v.Service) })
	if len(wanted) == 0 {
		return p, nil, nil
	}
	m, err := sourceModel(s, req.CopyOf)
	if err != nil {
		return p, nil, err
	}
	if limited := previews.WhoMustNotSeeRawData(s, req.System, req.CopyOf); (!mayReadSource || limited != "") && !previews.HasAnonymiser(m) {
		return p, nil, &api.Error{Code: api.CodeDenied, Hint: api.DeployAnonymiserHint(req.CopyOf),
			Message: fmt.Sprintf("refused: the deployment of %s has no anonymiser, and %s, who may use %s, must not see its raw data", req.CopyOf, cmp.Or(limited, "a user"), req.System)}
	}
	if p, err = n.planData(ctx, s, req.CopyOf, m); err != nil {
		return p, nil, err
	}
	for _, v := range wanted {
		i := slices.IndexFunc(p.Parts, func(part previews.Part) bool {
			if path := part.Holder.Spec.HostPath; path != "" {
				return v.HostPath == path
			}
			return v.Service == part.Name
		})
		switch {
		case i >= 0 && p.Parts[i].Refusal != "":
			return p, nil, &api.Error{Code: api.CodeConflict, Message: "nothing was changed: " + view.Prepare(s, req.CopyOf, p.Parts[i].Refusal)}
		case i >= 0:
			parts = append(parts, copiedPart{p.Parts[i], v})
		case v.HostPath != "":
			parts = append(parts, copiedPart{previews.Part{Name: v.Service, Method: previews.LeftEmpty, Why: p.DescribeUnsavedHostPath(v.HostPath)}, v})
		}
	}
	return p, parts, nil
}

// planData says what any copy gets of a source, whose model is m.
func (n *Restorer) planData(ctx context.Context, s *state.State, source string, m *config.Model) (p previews.Plan, err error) {
	if in, _ := s.Intent(source, s.Systems.At(source).Intent); len(in.Source.Files) == 0 {
		return p, &api.Error{Code: api.CodeConflict, Message: source + " is not running, so its data cannot be copied", Hint: "Deploy it first."}
	}
	databases := map[string][]previews.Database{}
	for _, r := range previews.Stores(s, source) {
		if databases[r.Key], err = rpc.On(ctx, callDatabases, n.Cluster.Up, r.Node, r.Key, n.Agent.DatabasesIn); err != nil {
			return p, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the data of %s cannot be copied now, because of its node %s: %v", source, s.NodeName(r.Node), err)}
		}
	}
	if p, err = previews.PlanCopy(s, source, m, databases); err != nil {
		return p, &api.Error{Code: api.CodeConflict, Message: err.Error()}
	}
	return p, nil
}

// checkRestoreIntoCopy applies the rules of a copy to the data that a restore would bring from another system.
func (n *Restorer) checkRestoreIntoCopy(ctx context.Context, s *state.State, system, from string, services ...string) error {
	system = cluster.SystemOf(system)
	source := s.Previews.At(system).CopyOf
	if source == "" || !isFromOtherSystem(system, from) {
		return nil
	}
	m, err := sourceModel(s, source)
	if err != nil {
		return err
	}
	p, err := n.planData(ctx, s, source, m)
	if err != nil {
		return err
	}
	why := p.WhyNotRestored(services)
	if limited := previews.WhoMustNotSeeRawData(s, system, from); why == "" && limited != "" {
		why = limited + ", who may use it, must not see the raw data of " + from
	}
	if why == "" {
		return nil
	}
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %s is a copy of %s, and %s", system, source, view.Prepare(s, source, why)),
		Hint: fmt.Sprintf("To get fresh data, run isonomia down --volumes --system %s, and then isonomia up --system %[1]s --copy-of %s.", system, source)}
}

// sourceDeploymentPatience is how long a copy waits for a deployment of its source, during which the data may be half migrated.
const sourceDeploymentPatience = 15 * time.Minute

// awaitSource returns a State in which the source's newest deployment has succeeded.
func (n *Previews) awaitSource(ctx context.Context, source string, tell func(api.FillEvent)) (*state.State, error) {
	ctx, cancel := context.WithTimeout(ctx, sourceDeploymentPatience)
	defer cancel()
	waiting := sync.OnceFunc(func() { tell(api.FillEvent{Step: "waiting for the deployment of " + source}) })
	s, err := n.Cluster.Read(ctx)
	for ; err == nil; s, err = n.Cluster.Raft.Wait(ctx, s.Index+1) {
		sys := s.Systems.At(source)
		if in, _ := s.Intent(source, sys.Intent); sys.Settled == sys.Intent {
			return s, nil
		} else if in.Outcome != state.Running {
			break
		}
		waiting()
	}
	if s == nil && ctx.Err() == nil {
		return nil, err
	}
	return nil, &api.Error{Code: api.CodeConflict, Message: "the last deployment of " + source + " has not succeeded, so its data may be half migrated, and cannot be copied",
		Hint: "Try again when it has."}
}

// PlanCopy returns what the volumes of a copy would get.
func (n *Previews) PlanCopy(ctx context.Context, req api.CopyPlanRequest, mayReadSource bool) (api.CopyPlan, error) {
	out := api.CopyPlan{Volumes: []api.CopiedVolume{}}
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return out, err
	}
	p, parts, err := n.planCopy(ctx, s, req, mayReadSource)
	out.Anonymised = len(p.Commands) > 0
	for _, part := range parts {
		out.Volumes = append(out.Volumes, api.CopiedVolume{CopyVolume: part.target, Method: string(part.Method), Why: view.Prepare(s, req.CopyOf, part.Why),
			IsDatabase: part.Database.Service != ""})
	}
	return out, err
}

// Forward checks the deployment of a copy, whose images are about to run. It then passes the order on to the manager with most of the source's data, or
// else to the leader, and reports whether that is another node.
func (n *Previews) Forward(w http.ResponseWriter, r *http.Request, order FillOrder, authorize Authorizer) (forwarded bool, err error) {
	s, err := n.Cluster.Read(r.Context())
	if err != nil {
		return false, err
	}
	u, err := n.planDeploymentOfCopy(r.Context(), s, order.DeployRequest)
	if err == nil {
		err = n.Deployer.checkPlan(r.Context(), s, order.PlanRequest, &u, authorize)
	}
	node, largest := n.Cluster.Raft.Leader(), int64(-1)
	for _, store := range previews.Stores(s, order.CopyOf) {
		newest, _ := s.NewestSnapshot(store.CustodyKey(), nil)
		if holder := s.Nodes.At(store.Node); s.Cluster.Sealed[holder.ID] != nil && holder.Takes() && holder.TakesNothingNew() == "" && newest.Size > largest {
			node, largest = holder.ID, newest.Size
		}
	}
	if err != nil || cmp.Or(node, n.Cluster.Self) == n.Cluster.Self {
		return false, err
	}
	return true, rpc.Proxy(CallFill, w, r, n.Cluster.All, node, order, nil)
}

func (n *Previews) planDeploymentOfCopy(ctx context.Context, s *state.State, req api.DeployRequest) (change, error) {
	if !takesSecrets(req.PlanRequest) || req.CopyOf == "" {
		return change{}, &api.Error{Code: api.CodeUsage, Message: "the request must be a deploy, with copy_of"}
	}
	req.Imports = nil
	schemas, err := n.Deployer.schemasToDeploy(ctx, req)
	if err != nil {
		return change{}, err
	}
	return planWithSecrets(s, req, schemas)
}

// Fill makes the snapshots with which the volumes of a copy begin, and returns their ids. Nothing is stored for the copy unless all steps succeed.
func (n *Previews) Fill(ctx context.Context, order FillOrder, tell func(api.FillEvent)) (map[string]string, error) {
	if !n.filling.TryLock() {
		tell(api.FillEvent{Step: "waiting until another copy is finished"})
		n.filling.Lock()
	}
	defer n.filling.Unlock()
	defer n.Store.Hold().Release()
	order.System = cluster.SystemOf(order.System)
	s, err := n.awaitSource(ctx, order.CopyOf, tell)
	if err != nil {
		return nil, err
	}
	f := &fill{Previews: n, FillOrder: order, state: s, tell: tell}
	if err := f.prepare(ctx); err != nil {
		return nil, err
	}
	if err := f.snapshotSource(ctx); err != nil {
		return nil, err
	}
	made, err := f.copyAll(ctx)
	if err != nil {
		return nil, err
	}
	return f.record(ctx, made)
}

// fill is one run of Previews.Fill.
type fill struct {
	*Previews
	FillOrder
	state *state.State
	tell  func(api.FillEvent)

	plan       previews.Plan
	parts      []copiedPart
	deployment change                    // that of the copy
	snapshots  map[string]state.Snapshot // of the source, by service
}

func (f *fill) prepare(ctx context.Context) (err error) {
	if f.deployment, err = f.planDeploymentOfCopy(ctx, f.state, f.DeployRequest); err != nil {
		return err
	}
	if f.plan, f.parts, err = f.planCopy(ctx, f.state, api.CopyPlanRequest{System: f.System, CopyOf: f.CopyOf, Volumes: f.Volumes}, f.MayReadSource); err != nil {
		return err
	}
	f.parts = slices.DeleteFunc(f.parts, func(part copiedPart) bool { return part.Method == previews.LeftEmpty })
	if len(f.parts) == 0 || len(f.parts) != len(f.Volumes) {
		return &api.Error{Code: api.CodeConflict, Message: "the volumes of the copy or of its source have changed since the plan was made", Hint: "Run the command again."}
	}
	for _, part := range f.parts {
		if err := f.checkTarget(part); err != nil {
			return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s cannot be copied: %v", part.target.Service, err),
				Hint: "To start it empty, give it x-isonomia: {in_previews: empty}."}
		}
	}
	return nil
}

func (f *fill) wanted() (all []previews.Part) {
	for _, part := range f.parts {
		all = append(all, part.Part)
	}
	return all
}

// snapshotSource saves all that is needed at one moment, and brings it to this node.
func (f *fill) snapshotSource(ctx context.Context) error {
	f.tell(api.FillEvent{Step: "taking a snapshot of " + f.CopyOf})
	group, err := previews.SnapshotGroup(f.state, f.plan.Needed(f.wanted()), time.Now())
	var taken []agent.Taken
	if err == nil {
		taken, err = f.Agent.TakeTogether(ctx, f.state, group, previews.WhySnapshot)
	}
	if err != nil {
		return f.sourceError(fmt.Errorf("take a snapshot: %w", err))
	}
	s, err := f.Cluster.Read(ctx)
	if err != nil {
		return err
	}
	if s.Systems.At(f.CopyOf).Intent != f.state.Systems.At(f.CopyOf).Intent {
		return &api.Error{Code: api.CodeConflict, Message: f.CopyOf + " was deployed during its snapshot, so its anonymiser may not fit the data", Hint: "Run the command again."}
	}
	f.snapshots = map[string]state.Snapshot{}
	for _, t := range taken {
		if !t.Snapshot.Cut.Includes(taken[0].Snapshot) && !taken[0].Snapshot.Cut.Includes(t.Snapshot) && len(taken) > 1 {
			return &api.Error{Code: api.CodeConflict, Message: "the volumes of " + f.CopyOf + " could not be saved at one moment", Hint: "Run the command again."}
		}
		f.snapshots[t.Snapshot.Service] = t.Snapshot
		if err := f.States.Fetch(ctx, s, t.Snapshot); err != nil {
			return f.sourceError(err)
		}
	}
	if spent := previews.SpentSnapshots(s, f.CopyOf); len(spent) > 0 {
		_, _ = f.Cluster.Raft.Propose(ctx, state.DropSnapshots{Keys: spent}) // the next copy tries again
	}
	return nil
}

// sourceError keeps what the source's services have said from a caller who may not read their data. Those who may find it among the source's events.
func (f *fill) sourceError(err error) error {
	message := fmt.Sprintf("nothing was copied from %s to %s: %s", f.CopyOf, f.System, view.Prepare(f.state, f.CopyOf, err.Error()))
	if f.MayReadSource {
		return &api.Error{Code: api.CodeFailed, Message: message}
	}
	f.Emit(api.Event{Kind: "copy-failed", System: f.CopyOf, By: f.By, Message: message})
	return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("nothing was copied, because the data of %s could not be saved or anonymised", f.CopyOf),
		Hint: fmt.Sprintf("The cause may quote raw data, so it is shown only to the users of that system, in its events (kind copy-failed of %s).", f.CopyOf)}
}

// minTimeToDeploy keeps a copy with a short life from expiring before its deployment, which begins that life anew.
const minTimeToDeploy = time.Hour

// record marks the system first, so that its snapshots expire even if it is never deployed.
func (f *fill) record(ctx context.Context, made map[string]state.Snapshot) (imports map[string]string, err error) {
	s, err := f.Cluster.Read(ctx)
	if err != nil {
		return nil, err
	}
	req := f.PlanRequest
	if req.TTL != nil && *req.TTL > 0 {
		req.TTL = new(max(*req.TTL, minTimeToDeploy))
	}
	terms, err := previewTerms(s, f.System, req)
	if err == nil {
		err = f.Deployer.storePreviewTerms(ctx, terms)
	}
	imports = map[string]string{}
	for _, name := range state.SortedKeys(made) {
		if imports[name] = made[name].ID; err == nil {
			_, _, err = f.Agent.Catalogue.Add(ctx, made[name], true)
		}
	}
	if err != nil {
		return nil, err
	}
	how := map[bool]string{true: "an anonymised copy", false: "a copy"}[len(f.plan.Commands) > 0]
	f.Emit(api.Event{Kind: "copied", System: f.CopyOf, By: f.By, Message: fmt.Sprintf("%s has got %s of the data", f.System, how)})
	return imports, nil
}
