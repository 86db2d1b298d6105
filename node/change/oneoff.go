package change

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// A one-off command runs in the instance that its service would get if its model were deployed. That deployment is composed, and never made.

// composeOneOff returns the deployment of a one-off command's model, and its manifest.
func composeOneOff(s *state.State, system string, m api.OneOffModel, returns []state.Return) (change, diff.Manifest, error) {
	source := state.Source{Files: map[string][]byte{api.ComposeModelFile: m.Text}, Format: state.SourceFormat{Language: state.LanguageCompose}}
	if err := checkModelFitsMemory(source.Files, confine.AvailableMemory); err != nil {
		return change{}, diff.Manifest{}, err
	}
	model, diags := parsed.Model(source)
	if diags.HasErrors() {
		return change{}, diff.Manifest{}, InvalidModel(diags, source)
	}
	if err := checkNetworkOfCopy(s, system, model, source); err != nil {
		return change{}, diff.Manifest{}, err
	}
	isSet := func(name string) bool { return s.Secrets.Has(state.SecretKey(system, name)) }
	s = withNewSecrets(s, system, slices.DeleteFunc(state.SortedKeys(state.SecretsOfTranslation(source)), isSet))
	manifest, diags := plan.Compose{State: s, System: system, Model: model, Packages: m.Packages, Returns: returns, Jobs: plan.JobsRun}.Run()
	if diags.HasErrors() {
		return change{}, manifest, InvalidModel(diags, source)
	}
	return change{plan: diff.Diff(s, system, manifest), draft: diff.Draft{Kind: state.KindDeploy, Source: source, Packages: m.Packages}, model: model}, manifest, nil
}

// retryOnly keeps a plan from starting the failed instances of other services again.
func retryOnly(s *state.State, p *diff.Plan, services []string) {
	p.Retry = slices.DeleteFunc(p.Retry, func(key string) bool { return !slices.Contains(services, s.Instances.At(key).Service) })
	p.Changes = slices.DeleteFunc(p.Changes, func(c diff.Change) bool { return c.Action == diff.ActRetry && !slices.Contains(services, c.Service) })
}

// BeginOneOff records the container for a one-off command. The services and volumes that it needs must be deployed already.
func (n *Deployer) BeginOneOff(ctx context.Context, req api.BeginOneOffRequest, authorize Authorizer) (begun api.OneOff, err error) {
	const attempts = 10 // commands of several new services plan the same free user id
	for range attempts {
		if begun, err = n.tryToBeginOneOff(ctx, req, authorize); api.CodeOf(err) != api.CodeStale {
			break
		}
	}
	return begun, err
}

func (n *Deployer) tryToBeginOneOff(ctx context.Context, req api.BeginOneOffRequest, authorize Authorizer) (api.OneOff, error) {
	system := cluster.SystemOf(req.System)
	if err := cluster.CheckSystem(system); err != nil {
		return api.OneOff{}, err
	}
	s, err := n.readForPlan(ctx)
	if err != nil {
		return api.OneOff{}, err
	}
	u, manifest, err := composeOneOff(s, system, req.OneOffModel, nil)
	if err != nil {
		return api.OneOff{}, err
	}
	o, why := plan.ChooseOneOff(s, u.model, slices.DeleteFunc(slices.Clone(manifest.Instances), func(r state.InstanceSpec) bool {
		return r.Service != req.Service || req.Node != "" && s.NodeName(r.Node) != req.Node || req.Index != nil && r.Index != *req.Index
	}))
	switch {
	case why != "":
		return api.OneOff{}, &api.Error{Code: api.CodeConflict, Where: req.Service, Message: fmt.Sprintf("no command can run in %s: %s", req.Service, why),
			Hint: "See isonomia status. To deploy the service with its volumes: isonomia up " + req.Service}
	case !types.Runs(o.Spec.Type):
		return api.OneOff{Node: s.NodeName(o.Node)}, nil
	}
	if err := checkUseOfForeignResources(ctx, s, &u, authorize); err != nil {
		return api.OneOff{}, err
	}
	u.plan.Paths = slices.DeleteFunc(u.plan.Paths, func(use diff.PathUse) bool { return use.Instance.Service != req.Service })
	if err := n.checkHostPaths(ctx, s, api.PlanRequest{}, &u.plan); err != nil || req.DryRun {
		return api.OneOff{Node: s.NodeName(o.Node)}, err
	}
	if err := n.Content.ReplicateFor(ctx, system, o.Spec.Packages()); err != nil {
		return api.OneOff{}, err
	}
	saved, err := n.saveBeforeCommand(ctx, s, o.InstanceSpec, u.plan.Endangered, req.NoSnapshot)
	if err != nil {
		return api.OneOff{}, err
	}
	if o.Key = OneOffKey(o.Key); s.IsUpgraded() {
		o.By, o.Since = access.Asker(ctx, ""), time.Now().UTC()
	}
	given := maps.Clone(req.Secrets)
	maps.DeleteFunc(given, func(name string, _ []byte) bool { return o.Spec.Secrets[name] == 0 })
	if _, err := rpc.OnLeader(ctx, callRecordOneOff, n.Cluster.All, oneOffSubmission{o, given, saved}, n.recordOneOff); err != nil {
		return api.OneOff{}, err
	}
	return api.OneOff{ID: o.Key, Node: s.NodeName(o.Node)}, nil
}

// OneOffKey returns a new key for a one-off command that resembles an instance.
func OneOffKey(instance string) string { return instance + "-" + strings.ToLower(rand.Text()[:8]) }

// saveBeforeCommand takes the snapshots that the deployment of a command's image would need, unless an earlier command in that image has them.
func (n *Deployer) saveBeforeCommand(ctx context.Context, s *state.State, r state.InstanceSpec, endangered map[string]state.SavedData, skips bool) (map[string]state.SavedData, error) {
	saved := map[string]state.SavedData{}
	for _, component := range state.SortedKeys(endangered) {
		system, service, _ := state.SplitCustodyKey(component)
		if _, isTaken := saved[component]; skips || isTaken || !endangered[component].Required || !s.IsDeployed(component) {
			continue
		}
		var taken []agent.Taken
		store, err := snapshotter.Source(s, system, service)
		if err == nil {
			taken, err = n.Agent.TakeTogether(ctx, s, snapshots.CutBeforeCommand(s, store, endangered, time.Now()), "before a command in a new image of "+r.Service)
		}
		if err != nil {
			return nil, &api.Error{Code: api.CodeConflict, Where: r.Service, Hint: timelines.ChoicesWithoutSnapshot(true),
				Message: fmt.Sprintf("the command was not run: its image is not deployed yet, so %s needs a snapshot first, which has failed: %v", service, err)}
		}
		for _, t := range taken {
			saved[t.Snapshot.CustodyKey()] = state.SavedData{Snapshot: t.Snapshot.Generation, ID: t.Snapshot.ID}
		}
	}
	return saved, nil
}

// commandInTheWay is the refusal of a change that would end a one-off command in order to move its data, or to empty its node.
func commandInTheWay(s *state.State, o *state.OneOff) error {
	return &api.Error{Code: api.CodeConflict, Message: "nothing was changed: " + plan.DescribeCommand(s, o) + " is still running, and cannot move",
		Hint: fmt.Sprintf("Wait for its end, which isonomia status --system %s shows. To end it now: isonomia kill --one-off --system %[1]s %s", o.System, o.Service)}
}

// oneOffSubmission is a one-off container on its way to the leader, which alone can read its secrets.
type oneOffSubmission struct {
	OneOff  state.OneOff      `json:"one_off"`
	Secrets map[string][]byte `json:"secrets,omitempty"`
	// Saved is as in state.BeginOneOff.
	Saved map[string]state.SavedData `json:"saved,omitempty"`
}

func (n *Deployer) recordOneOff(ctx context.Context, req oneOffSubmission) (_ rpc.None, err error) {
	if req.OneOff.Values, err = n.Vault.SealForOneOff(n.Cluster.State(), req.OneOff.InstanceSpec, req.Secrets); err != nil {
		return rpc.None{}, err
	}
	res, err := n.proposeAll(ctx, []state.Command{state.BeginOneOff{OneOff: req.OneOff, Saved: req.Saved}})
	if err == nil && res.Err() != nil {
		err = cluster.AsError(res.Err())
	}
	return rpc.None{}, err
}

// EndOneOffs ends the one-off containers of a system, and returns their services.
func (n *Deployer) EndOneOffs(ctx context.Context, req api.EndOneOffsRequest) (services []string, err error) {
	s, err := n.readForPlan(ctx)
	if err != nil {
		return nil, err
	}
	services, ends := []string{}, []state.Command{}
	for o := range s.Commands(cluster.SystemOf(req.System)) {
		end := state.EndOneOff{Key: o.Key}
		if s.IsUpgraded() {
			end.Exit = &state.Exit{Code: state.ExitUnknown, At: time.Now().UTC(), Reason: "it was stopped by " + access.Asker(ctx, "")}
		}
		services, ends = append(services, o.Service), append(ends, end)
	}
	if len(ends) > 0 {
		_, err = n.Cluster.Raft.Propose(ctx, ends...)
	}
	return services, err
}
