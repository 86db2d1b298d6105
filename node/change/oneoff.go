package change

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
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
	o.Key += "-" + strings.ToLower(rand.Text()[:8])
	given := maps.Clone(req.Secrets)
	maps.DeleteFunc(given, func(name string, _ []byte) bool { return o.Spec.Secrets[name] == 0 })
	if _, err := rpc.OnLeader(ctx, callRecordOneOff, n.Cluster.All, oneOffSubmission{o, given}, n.recordOneOff); err != nil {
		return api.OneOff{}, err
	}
	return api.OneOff{ID: o.Key, Node: s.NodeName(o.Node)}, nil
}

// oneOffSubmission is a one-off container on its way to the leader, which alone can read its secrets.
type oneOffSubmission struct {
	OneOff  state.OneOff      `json:"one_off"`
	Secrets map[string][]byte `json:"secrets,omitempty"`
}

func (n *Deployer) recordOneOff(ctx context.Context, req oneOffSubmission) (_ rpc.None, err error) {
	if req.OneOff.Values, err = n.Vault.SealForOneOff(n.Cluster.State(), req.OneOff.InstanceSpec, req.Secrets); err != nil {
		return rpc.None{}, err
	}
	res, err := n.proposeAll(ctx, []state.Command{state.BeginOneOff{OneOff: req.OneOff}})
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
	for r := range s.OpenOneOffs("") {
		if r.System == cluster.SystemOf(req.System) {
			services, ends = append(services, r.Service), append(ends, state.EndOneOff{Key: r.Key})
		}
	}
	if len(ends) > 0 {
		_, err = n.Cluster.Raft.Propose(ctx, ends...)
	}
	return services, err
}
