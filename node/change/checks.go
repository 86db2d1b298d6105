package change

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// checkPlan runs the checks that planning from State cannot do: of the caller's rights, and of what the nodes have on their disks.
func (n *Deployer) checkPlan(ctx context.Context, s *state.State, req api.PlanRequest, u *change, authorize Authorizer) error {
	p := &u.plan
	if kind := cmp.Or(req.Kind, state.KindDeploy); kind == state.KindDeploy || kind == state.KindRollback {
		if err := checkUseOfForeignResources(ctx, s, u, authorize); err != nil {
			return err
		}
	}
	if err := n.checkNoSiteReopened(ctx, s, u); err != nil {
		return err
	}
	if err := checkHostPathsBecomingVolumes(s, req, p); err != nil {
		return err
	}
	if err := n.checkHostPaths(ctx, s, req, p); err != nil {
		return err
	}
	if err := n.checkRecoveredHostPaths(ctx, s, p); err != nil {
		return err
	}
	if err := n.checkHostPathMoves(ctx, s, req, p); err != nil {
		return err
	}
	if err := n.checkNoDataLeftByRename(ctx, s, req, u); err != nil {
		return err
	}
	return n.checkNoVolumeDataAbandoned(ctx, s, req, p)
}

// recheckPlanAtDeploy repeats checkPlan for a deploy request. The plan's digest proves nothing here: the plan may have been made with AbandonVolumes,
// or while a volume was empty. The leader does not check, since it may lack the packages.
func (n *Deployer) recheckPlanAtDeploy(ctx context.Context, req api.DeployRequest, schemas map[string]state.Schema, authorize Authorizer) error {
	system, kind := cluster.SystemOf(req.System), cmp.Or(req.Kind, state.KindDeploy)
	mayLoseData, limited := !req.AbandonVolumes && plan.MayHaveData(n.Cluster.Raft.State(), system), !access.IsAdmin(ctx, n.Cluster.Raft.State())
	if kind != state.KindDeploy && kind != state.KindRollback || !mayLoseData && !limited {
		return nil
	}
	reading, cancel := context.WithTimeout(ctx, n.Cluster.Raft.CommitTimeout(20*time.Second))
	defer cancel()
	s, err := n.Cluster.Raft.Read(reading)
	if err == nil && req.Base > s.Systems.At(system).Generation { // refuse now: that generation could become the newest before the leader checks the request
		return &api.Error{Code: api.CodeStale, Message: fmt.Sprintf("system %q has no generation %d", system, req.Base), Hint: "Plan again."}
	}
	if err != nil || s.Systems.At(system).Generation != req.Base { // the plan is stale, or already deployed; the leader reports which
		return err
	}
	u, err := planWithSecrets(s, req, schemas)
	if err != nil {
		return err
	}
	return n.checkPlan(ctx, s, req.PlanRequest, &u, authorize)
}

// checkUseOfForeignResources refuses a change in which a system starts to use resources of other systems or of the machine, unless the caller has the right. It
// notes what the system will share.
func checkUseOfForeignResources(ctx context.Context, s *state.State, u *change, authorize Authorizer) error {
	model := u.model
	if model == nil { // a rollback has no parsed model yet
		target, _ := s.Intent(u.plan.System, u.draft.Target)
		stored, diags := plan.StoredModel(parsed.Model, s, target)
		if diags.HasErrors() {
			return InvalidModel(diags, target.Source)
		}
		if err := checkNetworkOfCopy(s, u.plan.System, stored, target.Source); err != nil {
			return err
		}
		model = stored
	}
	uses := plan.NewUses(&u.plan, s, model, u.draft.Excluded)
	if err := cmp.Or(checkApartFromSource(previews.With(s, u.terms), u.plan.System, uses), authorize(ctx, s, &u.plan, uses)); err != nil {
		return err
	}
	for _, use := range uses {
		if note := use.Note(); note != "" {
			u.plan.Notes = append(u.plan.Notes, note)
		}
	}
	return nil
}

// checkPackagesNotEvicted refuses a rollback whose packages were deleted on all nodes to free disk space. If some node has not answered, it only warns.
func (n *Deployer) checkPackagesNotEvicted(ctx context.Context, s *state.State, u *change) error {
	target, _ := s.Intent(u.plan.System, u.draft.Target)
	lacking, silent := n.Content.Lacking(ctx, plan.ReturningPackages(s, u.plan, target))
	if len(lacking) == 0 {
		return nil
	}
	services := slices.DeleteFunc(state.SortedKeys(target.Packages), func(name string) bool { return !slices.Contains(lacking, target.Packages[name]) })
	what := fmt.Sprintf("the package or image that %s had in generation %d", strings.Join(services, ", "), target.Last)
	if len(silent) > 0 {
		u.plan.Warnings = append(u.plan.Warnings, fmt.Sprintf("%s was not found on any node that responds; unless %s has it, deploy that version again", what, strings.Join(silent, " or ")))
		return nil
	}
	return &api.Error{Code: api.CodeNotFound, Message: what + " is on no node that is up: old packages and images are deleted when a disk is nearly full",
		Hint: "Nothing was stopped. Deploy that version again, or choose a later generation from isonomia history."}
}

// snapshotForecastTimeout is slightly longer than the time that a node spends scanning files for a forecast.
const snapshotForecastTimeout = 5 * time.Second

// forecastSnapshots warns about the snapshots before an update that cannot be taken, and notes those that will be costly. A node that does not answer yields no
// warning; the deployment then warns when it takes the snapshot.
func (n *Deployer) forecastSnapshots(ctx context.Context, s *state.State, u *change) (warnings []string) {
	then, stores := plan.StoresBeforeUpdate(u.plan, s, u.draft)
	var saved map[string]state.SavedData
	if then != s {
		saved = then.UpdateUnderWay(u.plan.System).Saved
	}
	for _, component := range state.SortedKeys(saved) {
		store := query.NewestInstance(then, component)
		if why := timelines.WhyUnsavable(then, store); saved[component].Required && why != "" {
			warnings, u.missingSnapshots = append(warnings, timelines.DescribeMissingSnapshot(store, why)), append(u.missingSnapshots, store.Service)
		}
	}
	asked := map[string]map[string]budget.Allowance{}
	for _, r := range stores {
		if asked[r.Node] == nil {
			asked[r.Node] = map[string]budget.Allowance{}
		}
		asked[r.Node][r.Key] = timelines.AllowanceBeforeUpdate(then, r.InstanceSpec)
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotForecastTimeout)
	defer cancel()
	forecasts := map[string]budget.Forecast{}
	for _, a := range rpc.Each(state.SortedKeys(asked), func(id string) (map[string]budget.Forecast, error) {
		return rpc.On(ctx, callForecast, n.Cluster.All, id, asked[id], n.Agent.HandleForecast)
	}) {
		maps.Copy(forecasts, a.Value)
	}
	for _, r := range stores {
		switch text, isTaken := timelines.DescribeForecast(then, r.InstanceSpec, forecasts[r.Key]); {
		case !isTaken && saved[r.CustodyKey()].Required:
			warnings, u.missingSnapshots = append(warnings, text), append(u.missingSnapshots, r.Service)
		case !isTaken:
			warnings, u.skippedSnapshots = append(warnings, text), append(u.skippedSnapshots, r.Service)
		case text != "":
			u.plan.Notes = append(u.plan.Notes, text)
		}
	}
	return warnings
}

const instancesWithFilesTimeout = 2 * time.Second

// checkWhichReplacedHaveFiles asks the nodes which of the instances that a plan replaces have data files. State does not record that.
func (n *Deployer) checkWhichReplacedHaveFiles(ctx context.Context, s *state.State, p *diff.Plan) {
	if !slices.ContainsFunc(p.Changes, func(c diff.Change) bool { return c.Action == diff.ActRestart && c.Pause == "" }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, n.Cluster.QueryTimeout(instancesWithFilesTimeout))
	defer cancel()
	byNode := map[string][]string{}
	for _, key := range p.Gone {
		if node := s.Instances.At(key).Node; !s.Nodes.At(node).Down {
			byNode[node] = append(byNode[node], key)
		}
	}
	hasFiles := map[string]bool{}
	for _, a := range rpc.Each(state.SortedKeys(byNode), func(id string) ([]string, error) {
		return rpc.On(ctx, callInstancesWithFiles, n.Cluster.All, id, byNode[id], n.instancesWithFiles)
	}) {
		for _, key := range byNode[a.Node] { // if the node does not answer, assume files if the instance could not run beside its predecessor either
			hasFiles[key] = slices.Contains(a.Value, key) || a.Err != nil && s.Instances.At(key).Alone
		}
	}
	p.ExplainPauses(s, hasFiles)
}

func (n *Deployer) instancesWithFiles(_ context.Context, keys []string) (found []string, _ error) {
	s := n.Cluster.Raft.State()
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		if r := s.Instances.At(key); r.Node == n.Cluster.Self && n.Agent.HasFiles(r.InstanceSpec) {
			found = append(found, key)
		}
	}
	return found, nil
}

// modelPlacementError is the error for a model that parses, but cannot be placed on the nodes as State describes them.
type modelPlacementError struct{ error }

func (e modelPlacementError) Unwrap() error { return e.error }

// refreshAllNodeFacts makes the nodes refresh their attributes in State. Nodes that do not answer keep their old attributes.
func (n *Deployer) refreshAllNodeFacts(ctx context.Context, s *state.State) {
	up := slices.DeleteFunc(cluster.IDsByName(s), func(id string) bool { return !s.Nodes.At(id).Takes() })
	rpc.OnEach(ctx, callRefreshNodeFacts, n.Cluster.Present, up, rpc.None{}, n.refreshNodeFacts)
}

func (n *Deployer) refreshNodeFacts(ctx context.Context, _ rpc.None) (rpc.None, error) {
	return rpc.None{}, n.LookAgain(ctx)
}

func haveSameNodeFacts(before, after *state.State) bool {
	for id, n := range after.Nodes.All() {
		if was := before.Nodes.At(id); !maps.Equal(n.Attributes, was.Attributes) || n.Sick != was.Sick {
			return false
		}
	}
	return true
}

func (n *Deployer) localOccupiedIngressPorts(ctx context.Context, tls bool) ([]string, error) {
	return n.Network.TakenPorts(ctx, n.Cluster.State(), tls), nil
}

// occupiedPortWarnings warns of the nodes on which other programs have the ports that a plan's ingresses need.
func (n *Deployer) occupiedPortWarnings(ctx context.Context, s *state.State, p diff.Plan) (warnings []string) {
	needsTLS := map[string]bool{} // by node id: whether any ingress that the node serves needs TLS
	for _, id := range cluster.MemberIDs(s) {
		for _, in := range p.Ingresses {
			if s.Nodes.At(id).Serves(p.System, in) {
				needsTLS[id] = needsTLS[id] || in.TLS.Mode != state.TLSOff
			}
		}
	}
	for _, tls := range []bool{false, true} {
		nodes := slices.DeleteFunc(state.SortedKeys(needsTLS), func(id string) bool { return needsTLS[id] != tls })
		found, _ := rpc.OnEach(ctx, callTakenPorts, n.Cluster.Present, nodes, tls, n.localOccupiedIngressPorts).Split() // nodes that do not answer are reported at the end of the deploy
		for id, ports := range found {
			for _, taken := range ports[:min(len(ports), 2)] {
				warnings = append(warnings, fmt.Sprintf("on %s, %.300s: clients reach that program instead of the ingress. Stop the program, or run the ingress on other nodes", s.NodeName(id), taken))
			}
		}
	}
	slices.Sort(warnings)
	return warnings
}

// plannedFailureCost returns the downtime and data loss that a node failure would cause after a change, with warnings. It also adds a new mirror's size to
// the plan, because that depends on the same choice of nodes.
func (n *Deployer) plannedFailureCost(ctx context.Context, s *state.State, u *change, voters plan.Voters) (*api.FailureCost, []string) {
	d := u.draft
	in, isAdjustment := s.Intent(u.plan.System, d.Intent)
	if !isAdjustment {
		in = state.Intent{System: u.plan.System, Source: d.Source, Packages: d.Packages, Schemas: d.Schemas, Excluded: d.Excluded}
	}
	if d.Scaled != nil {
		in.Scaled = d.Scaled
	}
	m := u.model
	if m == nil {
		var diags config.Diagnostics
		if m, diags = plan.StoredModel(parsed.Model, s, in); diags.HasErrors() {
			return nil, nil
		}
	}
	stakes := plan.StakesAfter(&u.plan, s, in, m, voters, time.Now())
	if stakes == nil {
		return nil, nil
	}
	plan.TellMirrorSize(&u.plan, s, stakes)
	cost := view.FailureCost(s, in, stakes.CostOfAny())
	if isAdjustment {
		return cost, nil
	}
	return cost, append(stakes.Disagreements(in.Source), n.mirrorLatencyWarnings(ctx, s, u.plan, stakes)...)
}

// keepsFailureCost reports whether a node failure would cost the same downtime and data after a change as before. after comes from plannedFailureCost.
func keepsFailureCost(s *state.State, u change, after *api.FailureCost, voters plan.Voters) bool {
	switch u.draft.Kind {
	case state.KindRestart, state.KindStop, state.KindStart, state.KindRun:
		return true
	}
	system := u.plan.System
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	m, diags := plan.StoredModel(parsed.Model, s, in)
	if after == nil || diags.HasErrors() {
		return false
	}
	unchanged := diff.Plan{System: system}
	stakes := plan.StakesAfter(&unchanged, s, in, m, voters, time.Now())
	return stakes != nil && isSameFailureCost(view.FailureCost(s, in, stakes.CostOfAny()), after)
}

// isSameFailureCost ignores on which nodes the services are, and how old their copies are at the moment.
func isSameFailureCost(a, b *api.FailureCost) bool {
	sameDowntime := a.Downtime == b.Downtime && a.DownSeconds == b.DownSeconds && a.QuorumLost == b.QuorumLost && slices.Equal(a.Down, b.Down)
	sameLoss := a.Loss == b.Loss && a.Copy == b.Copy && a.CopyEverySeconds == b.CopyEverySeconds && slices.Equal(a.Lost, b.Lost)
	return sameDowntime && sameLoss
}

// mirrorLatencyWarnings warns if the latency between its two nodes would slow down a mirror that the plan creates or moves.
func (n *Deployer) mirrorLatencyWarnings(ctx context.Context, s *state.State, p diff.Plan, stakes *plan.Stakes) []string {
	primary, replica := stakes.MirrorNodes()
	if replica == "" || !slices.ContainsFunc(p.Added, state.InstanceSpec.IsMirror) {
		return nil
	}
	trip, err := rpc.On(ctx, callRoundTrip, n.Cluster.All, primary, replica, n.roundTripTimeTo)
	if err != nil { // a plan does not fail for a warning
		return nil
	}
	return health.SlowMirror(s.NodeName(primary), s.NodeName(replica), trip)
}

func (n *Deployer) roundTripTimeTo(ctx context.Context, node string) (time.Duration, error) {
	if _, known := n.Cluster.Mesh.Sample(node); !known && n.Cluster.Raft.State().IsMember(node) {
		ctx, cancel := context.WithTimeout(ctx, cluster.LatencyProbeTimeout)
		defer cancel()
		if err := n.Cluster.Mesh.Probe(ctx, node); err != nil {
			return 0, err
		}
	}
	sample, _ := n.Cluster.Mesh.Sample(node)
	return sample.RTT, nil
}
