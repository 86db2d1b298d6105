package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/text/wording"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/content"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/secrets"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// change is a requested change of a system, composed on one State: the plan, and the draft of its generation. The node
// that shows a plan composes it, and so does the leader that stores it. Composing is deterministic, and the plan's
// digest proves that both agree.
type change struct {
	plan  plan.Plan
	draft plan.Draft
	model *config.Model // nil unless planModel has composed it
	// same is true if not even the text of the model differs from that of the newest intent.
	same bool
	// strangers are the services that would stop because the model seems to belong to another system.
	strangers []string
	// equipment is what the services of a deploy need on the nodes to which they may fail over.
	equipment []plan.Equipment
	// public is as in api.Plan.
	public []state.Reservation
	// changesSecrets says that the generation sets secrets, or brings back their earlier values.
	changesSecrets bool
}

// planChange composes the requested change on a State. schemas are those of the request's packages.
func planChange(s *state.State, req api.PlanRequest, schemas map[string]state.Schema) (change, error) {
	system := systemOf(req.System)
	if err := checkSystem(system); err != nil {
		return change{}, err
	}
	mayBeMerged := req.Kind == "" || req.Kind == state.KindDeploy || req.Kind == state.KindUndeploy
	if mayBeMerged && req.MergedWith != nil && *req.MergedWith != s.Systems.At(system).Intent {
		return change{}, &api.Error{Code: api.CodeOutdated, Message: "somebody else has deployed " + system + " since this request was prepared", Hint: "Run the command again."}
	}
	switch req.Kind {
	case state.KindDeploy, "":
		return planDeploy(s, system, req, schemas)
	case state.KindUndeploy:
		return planUndeploy(s, system, req.Services, req.KeepDependents)
	case state.KindRollback:
		return planEffectiveRollback(s, system, req)
	case requestKindRestore:
		return planRestore(s, system, req)
	case requestKindSwitchover:
		return planSwitchover(s, system, req)
	case state.KindRun:
		return planRun(s, system, req)
	case state.KindRestart, state.KindStop, state.KindStart, state.KindScale:
		return planAdjustment(s, system, req)
	}
	return change{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a valid kind of change", req.Kind)}
}

func takesSecrets(req api.PlanRequest) bool {
	return cmp.Or(req.Kind, state.KindDeploy) == state.KindDeploy
}

// planWithSecrets is planChange for a request that may bring secrets.
func planWithSecrets(s *state.State, req api.DeployRequest, schemas map[string]state.Schema) (change, error) {
	if len(req.Secrets) > 0 && !takesSecrets(req.PlanRequest) {
		return change{}, &api.Error{Code: api.CodeUsage, Message: "secrets can be sent only with a deploy", Hint: "Set the secrets first, with isonomia secret set NAME."}
	}
	u, err := planChange(withNewSecrets(s, systemOf(req.System), state.SortedKeys(req.Secrets)), req.PlanRequest, schemas)
	u.same = u.same && len(req.Secrets) == 0
	return u, err
}

func planDeploy(s *state.State, system string, req api.PlanRequest, schemas map[string]state.Schema) (change, error) {
	if err := checkModelFitsMemory(req.Files, confine.AvailableMemory); err != nil {
		return change{}, err
	}
	source, err := modelSourceOfRequest(s, system, req)
	if err == nil {
		source, err = deployableSource(s, system, source, req.Packages)
	}
	if err != nil {
		return change{}, err
	}
	d := plan.Draft{Kind: state.KindDeploy, Source: source, Packages: req.Packages, Schemas: schemas}
	parsed, diags := ParseModel(d.Source)
	if diags.HasErrors() {
		return change{}, invalid(diags, d.Source)
	}
	imports, err := plan.ImportReturns(s, system, parsed, req.Imports)
	if err != nil {
		return change{}, &api.Error{Code: api.CodeConflict, Message: err.Error(), Hint: "Run the command again."}
	}
	compose := plan.Compose{State: s, System: system, Model: parsed, Returns: imports}
	compose = compose.WithOptions(plan.DeployOptions{Only: req.Only, StartStopped: req.StartStopped, Recreate: req.Recreate, Restart: req.Restart})
	d.Scaled = compose.Scaled
	d.KeepsRunning = req.KeepRunning && plan.HasNothingToGoBackTo(s, system)
	return planModel(compose, d)
}

// planModel composes a parsed model: that of the draft's source, or an empty one. It completes compose from the draft.
func planModel(compose plan.Compose, d plan.Draft) (change, error) {
	s, system, parsed := compose.State, compose.System, compose.Model
	compose.Packages, compose.Schemas, compose.Excluded, compose.Scaled = d.Packages, d.Schemas, d.Excluded, d.Scaled
	run := compose.Run
	if d.Kind == state.KindDeploy {
		run = compose.Deployment
	}
	m, diags := run()
	if diags.HasErrors() {
		return change{}, modelPlacementError{invalid(plan.WithInstallHints(s, parsed, diags), d.Source)}
	}
	if err := checkLoads(s, m.Instances, m.Returns); err != nil && d.Kind == state.KindDeploy {
		return change{}, err
	}
	u := newChange(s, system, m, d)
	u.model = parsed
	if d.Kind == state.KindDeploy {
		u.strangers, u.equipment = plan.Strangers(s, system, m), plan.EquipmentForFailover(parsed, d.Excluded)
	}
	if d.Kind == state.KindDeploy && !u.same {
		u.plan.Warnings = append(u.plan.Warnings, plan.ExposureWarnings(s, parsed)...)
		u.plan.Warnings = append(u.plan.Warnings, compose.WorkerWarnings(m)...)
	}
	if d.Scaled == nil {
		u.plan.Warnings = append(u.plan.Warnings, unscaled(s, system, parsed)...)
	}
	return u, nil
}

func invalid(diags config.Diagnostics, src state.Source) error {
	e := &api.Error{Code: api.CodeInvalidModel, Message: diags.Error()}
	for _, d := range diags {
		e.Diagnostics = append(e.Diagnostics, config.Diagnostics{d}.Text(src, 100, false))
		if e.Where == "" && d.Subject.File != "" {
			e.Where, e.Hint = fmt.Sprintf("%s:%d", d.Subject.File, d.Subject.Line), d.Hint
		}
	}
	return e
}

func hasSameFiles(stored, sent state.Source) bool {
	return maps.EqualFunc(stored.Files, sent.Files, isSameModelFile) || plan.IsSameTranslation(stored, sent)
}

func newChange(s *state.State, system string, m plan.Manifest, d plan.Draft) change {
	u := change{plan: plan.Diff(s, system, m), draft: d}
	if d.Kind == state.KindUndeploy {
		u.plan.StopsBecause(func(plan.Change) string { return "it is undeployed" })
	}
	in, ok := s.Intent(system, s.Systems.At(system).Intent)
	plan.NameImages(ParseModel, s, u.plan.Changes, in, state.Intent{System: system, Source: d.Source, Packages: d.Packages})
	sameText := hasSameFiles(in.Source, d.Source) && maps.Equal(in.Packages, d.Packages) &&
		plan.IsComposeProject(in.Source) == plan.IsComposeProject(d.Source) &&
		slices.Equal(in.Excluded, d.Excluded) && (in.Source.Transplant == nil) == (d.Source.Transplant == nil)
	u.same = u.plan.Empty() && (sameText && ok || !ok && len(m.Instances) == 0) && in.Abort == ""
	if !u.same {
		u.public = plan.PublicPorts(m)
	}
	return u
}

// planUndeploy takes services out of the newest intent's model, or all of them.
func planUndeploy(s *state.State, system string, services []string, keepDependents bool) (change, error) {
	in, ok := s.Intent(system, s.Systems.At(system).Intent)
	if !ok {
		return change{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("nothing is deployed as system %q", system)}
	}
	d := plan.Draft{Kind: state.KindUndeploy}
	if len(services) == 0 {
		return planModel(plan.Compose{State: s, System: system, Model: &config.Model{}, Returns: plan.WithUndoOfRunningDeployment(s, system, nil)}, d)
	}
	if len(in.Source.Files) == 0 {
		_, err := deployed(s, system, services, "")
		return change{}, err
	}
	parsed, diags := plan.StoredModel(ParseModel, s, in)
	if diags.HasErrors() {
		return change{}, invalid(diags, in.Source)
	}
	isInModel := func(name string) bool { return parsed.Service(name) != nil } // it may have no instance, for lack of a node or because it is being removed
	if _, err := deployed(s, system, slices.DeleteFunc(slices.Clone(services), isInModel), ""); err != nil {
		return change{}, err
	}
	excluded := withIdleMirror(parsed, slices.Compact(slices.Sorted(slices.Values(slices.Concat(in.Excluded, services)))))
	isProject := plan.IsComposeProject(in.Source)
	if isProject && !slices.ContainsFunc(parsed.Services, func(svc *config.Service) bool { return !slices.Contains(excluded, svc.Name) }) {
		return planUndeploy(s, system, nil, false)
	}
	d.Source, d.Packages, d.Schemas, d.Scaled, d.Excluded = in.Source, in.Packages, in.Schemas, in.Scaled, excluded
	compose := plan.Compose{State: s, System: system, Model: parsed}
	if !keepDependents || !isProject {
		compose.Needed = services
	}
	return planModel(compose, d)
}

// withIdleMirror adds the mirror to the undeployed services once it has lost its last state. No person has deployed it by name.
func withIdleMirror(m *config.Model, excluded []string) []string {
	isOnIt := func(s *config.Service) bool { return s.OnMirror() && !slices.Contains(excluded, s.Name) }
	if !slices.ContainsFunc(m.Services, (*config.Service).IsMirror) || slices.ContainsFunc(m.Services, isOnIt) {
		return excluded
	}
	return slices.Compact(slices.Sorted(slices.Values(append(excluded, state.MirrorService))))
}

// planEffectiveRollback is planRollback, but for a stored Compose project it passes over deployments whose undoing would change
// nothing. Such a deployment comes from a restore, or from an up that only starts or recreates services, and nobody counts it as an update.
// The flags of a rollback do not change where it leads.
func planEffectiveRollback(s *state.State, system string, req api.PlanRequest) (change, error) {
	sys := s.Systems.At(system)
	settled, _ := s.Intent(system, sys.Settled)
	if req.To != 0 || sys.Settled != sys.Intent || len(settled.Source.Project) == 0 {
		return planRollback(s, system, req, req.To)
	}
	var to uint64
	u, err := planRollback(s, system, api.PlanRequest{}, to)
	for err == nil && !u.changesSecrets {
		target, _ := s.Intent(system, u.draft.Target)
		if !u.plan.Empty() && !deploysTheSame(target, settled) {
			break
		}
		if len(plan.SecretsToRestore(s, target).Warnings(false)) > 0 { // the person must learn of those
			break
		}
		earlier, _ := s.Intent(system, s.LastIntentThatRan(system, target.Parent))
		if len(earlier.Source.Files) == 0 {
			if _, failed := plan.WayBackOf(s, system, sys.Intent-1); failed && req.WithState { // it undoes what the failed deploy wrote
				break
			}
			return change{}, noEarlierDeployment()
		}
		to = earlier.Last
		u, err = planRollback(s, system, api.PlanRequest{}, to)
	}
	if !req.WithState && !req.KeepSecrets {
		return u, err
	}
	return planRollback(s, system, req, to)
}

// deploysTheSame reports whether two intents have the same model and packages. Their containers may still differ, as after down and up.
func deploysTheSame(a, b state.Intent) bool {
	return maps.EqualFunc(a.Source.Files, b.Source.Files, bytes.Equal) && maps.Equal(a.Packages, b.Packages) &&
		slices.Equal(a.Excluded, b.Excluded) && maps.Equal(a.Scaled, b.Scaled)
}

func noEarlierDeployment() error {
	return &api.Error{Code: api.CodeNotFound, Message: "there is no earlier deployment to roll back to", Hint: "See isonomia history. To stop all services: isonomia undeploy"}
}

// planRollback goes back to the intent of the generation to. Without one it goes back to the intent that the newest settled
// one replaced, or, during a deployment, to the newest settled one.
func planRollback(s *state.State, system string, req api.PlanRequest, to uint64) (change, error) {
	s, withdrawn := state.WithoutTrialSecrets(s, system)
	undo, failed := plan.WayBackOf(s, system, s.Systems.At(system).Intent-1)
	mayMeanUndo := failed && req.WithState && req.To == 0
	target, err := rollbackTarget(s, system, to)
	if err != nil && mayMeanUndo { // there is nothing earlier that it could mean
		target, err = rollbackTarget(s, system, undo.Generation)
	}
	if err != nil {
		return change{}, err
	}
	secrets := plan.SecretsToRestore(s, target)
	var restored map[string]uint64
	if !req.KeepSecrets && len(secrets.Restored) > 0 {
		restored = secrets.Restored
		s, _ = state.WithRestoredSecrets(s, system, restored) // SecretsToRestore has checked that they are kept
	}
	var returns []state.Return
	if req.WithState {
		var lack []string
		if returns, lack = plan.ChooseReturns(s, system, target); len(returns) == 0 || len(lack) > 0 {
			return change{}, cannotRollBackData(target, lack)
		}
	}
	m, diags := plan.ComposeRollback(s, system, target.Number, plan.WithUndoOfRunningDeployment(s, system, returns))
	if diags.HasErrors() {
		return change{}, invalid(diags, target.Source)
	}
	if err := checkLoads(s, m.Instances, m.Returns); err != nil {
		return change{}, err
	}
	u := newChange(s, system, m, plan.Draft{Kind: state.KindRollback, Source: target.Source, Packages: target.Packages, Schemas: target.Schemas,
		Excluded: target.Excluded, Scaled: target.Scaled, Target: target.Number, Origin: target.Origin, WithdrawsSecrets: len(withdrawn) > 0, RestoresSecrets: restored})
	jobs := u.plan.Jobs(s)
	u.plan.StopsBecause(func(c plan.Change) string {
		if jobs[c.Service] {
			return "a rollback does not run jobs"
		}
		return c.Reasons[0]
	})
	u.same = u.same && s.Systems.At(system).Settled == target.Number && len(restored) == 0
	u.changesSecrets = len(restored) > 0
	u.plan.Warnings = append(u.plan.Warnings, secrets.Warnings(req.KeepSecrets)...)
	if len(withdrawn) > 0 {
		u.same, u.plan.Warnings = false, append(u.plan.Warnings, plan.DescribeWithdrawn(withdrawn))
	}
	if mayMeanUndo && target.Last != undo.Generation {
		u.plan.Warnings = append(u.plan.Warnings, fmt.Sprintf("this rollback also undoes the last successful deploy. To undo only the failed deploy's changes to the data, add --to %d", undo.Generation))
	}
	return u, nil
}

// cannotRollBackData is the answer to a rollback with state that would bring no data back, or not the data in lack.
func cannotRollBackData(target state.Intent, lack []string) error {
	if len(lack) == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no data to roll back for generation %d: since then, no service that has or uses managed data has changed", target.Last),
			Hint: "Roll back without --with-state."}
	}
	return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("nothing was changed: there is no snapshot of %s from the update that followed generation %d", strings.Join(lack, ", "), target.Last),
		Hint: "To keep the current data, roll back without --with-state. To go back to other data, choose it in isonomia snapshots, and then run isonomia restore SERVICE@GENERATION."}
}

// runningRepair names a rollback or a restore that has not finished. A rollback that only ended it would leave the last update in
// place, and report success: two people who both type rollback would cancel each other.
func runningRepair(s *state.State, system string) string {
	sys := s.Systems.At(system)
	in, _ := s.Intent(system, sys.Intent)
	switch {
	case in.Outcome.Final() || in.Outcome == state.Stuck:
		return ""
	case in.Kind == state.KindRollback && in.Target != sys.Settled:
		return "another rollback"
	case in.Restores:
		return "a restore"
	}
	return ""
}

func rollbackTarget(s *state.State, system string, to uint64) (state.Intent, error) {
	sys := s.Systems.At(system)
	number := s.LastIntentThatRan(system, sys.Settled)
	if to != 0 {
		g, ok := s.Generation(system, to)
		if !ok {
			return state.Intent{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("generation %d is not in the history of system %q", to, system), Hint: "See isonomia history."}
		}
		number = g.Intent
	} else if sys.Settled == sys.Intent {
		number = s.RollbackIntent(system)
	} else if what := runningRepair(s, system); what != "" {
		return state.Intent{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %s is under way in system %s", what, system),
			Hint: "Wait until it has ended; see isonomia status. To cancel it, run isonomia abort, or name a generation: isonomia rollback --to GENERATION."}
	}
	in, ok := s.Intent(system, number)
	switch {
	case number == 0 || !ok:
		return in, noEarlierDeployment()
	case in.Outcome != state.Settled && number != sys.Settled && number != s.RollbackIntent(system): // a restart reopens an intent that has succeeded
		return in, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("cannot roll back to generation %d, which did not succeed (%s)", in.Last, in.Outcome), Hint: "Choose a generation that succeeded from isonomia history."}
	}
	return in, nil
}

// deploys answers the requests that change a system: plan, deploy and abort.
type deploys struct {
	proposed sync.Map // the keys are *api.PlanRequest: those of postDeploy under way
	queues   deployQueues

	snapshotCosts func(context.Context, map[string]budget.Allowance) (map[string]budget.Forecast, error) // see Agent.HandleForecast
	hasFiles      func(state.InstanceSpec) bool                                                          // see Agent.HasFiles
	checkNewPath  func(path string) error                                                                // see Agent.CheckNewPath
	takenPorts    func(context.Context, *state.State, plan.Plan) (warnings []string)
	probeNodes    func(context.Context, *state.State)

	dir     string // the data directory
	id      *mesh.Identity
	fsm     *raftfsm.Node
	mesh    *mesh.Mesh
	nodes   rpc.Cluster
	content *content.Store
	vault   *secrets.Vault
	emit    func(api.Event)
}

// explain composes the change again, and adds to its plan why services are where they are.
func explain(s *state.State, req api.PlanRequest, u change, out *api.Plan) error {
	if req.Kind != state.KindDeploy && req.Kind != "" {
		return &api.Error{Code: api.CodeUsage, Message: "only the plan of a deploy can be explained, not that of a rollback or another change"}
	}
	m, diags := ParseModel(u.draft.Source)
	if diags.HasErrors() {
		return invalid(diags, u.draft.Source)
	}
	services := req.Explain
	if slices.Contains(services, "*") {
		services = explainable(m, u.plan)
	}
	for _, name := range services {
		if m.Service(name) == nil {
			return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("the model has no service %q to explain", name)}
		}
	}
	if len(services) > api.MaxExplained {
		out.Warnings = append(out.Warnings, fmt.Sprintf("only %d of %d services are explained: specify the services that you are interested in", api.MaxExplained, len(services)))
		services = services[:api.MaxExplained]
	}
	manifest, diags := plan.Compose{State: s, System: u.plan.System, Model: m, Packages: req.Packages, Schemas: u.draft.Schemas, Explain: services, Jobs: plan.JobsRun}.Run()
	if diags.HasErrors() {
		return invalid(diags, u.draft.Source)
	}
	reasons := func(list []plan.NodeReason) []api.NodeReason {
		named := []api.NodeReason{}
		for _, r := range list {
			named = append(named, api.NodeReason{Node: s.NodeName(r.Node), Why: r.Why})
		}
		return named
	}
	for _, p := range manifest.Placements {
		out.Placements = append(out.Placements, api.Placement{Service: p.Service, On: reasons(p.On), Not: reasons(p.Not)})
	}
	return nil
}

// explainable returns the services that a plan starts or moves, or all of the model if it does neither, by name.
func explainable(m *config.Model, p plan.Plan) []string {
	var out []string
	for _, c := range p.Changes {
		if c.Action == plan.ActStart || c.Action == plan.ActMove {
			out = append(out, c.Service)
		}
	}
	if len(out) == 0 {
		for _, s := range m.Services {
			out = append(out, s.Name)
		}
	}
	return slices.Compact(out)
}

func apiPlan(s *state.State, u change) api.Plan {
	p := api.Plan{Strangers: u.strangers, System: u.plan.System, Base: u.plan.Base, Digest: u.plan.Digest, Empty: u.same, Changes: []api.Change{}}
	hinted := func(texts []string) (out []string) {
		for _, text := range texts {
			out = append(out, view.Hinted(s, p.System, text))
		}
		return out
	}
	p.KeepsRunning = u.draft.KeepsRunning
	if target, ok := s.Intent(p.System, u.draft.Target); ok && u.draft.Kind == state.KindRollback {
		p.Target = target.Last
	}
	p.Ingress = view.IngressChanges(u.plan.IngressChanges)
	p.Warnings = hinted(u.plan.Warnings)
	jobs := u.plan.Jobs(s)
	for _, c := range u.plan.Changes {
		a := api.Change{Action: string(c.Action), Service: c.Service, Index: c.Index, Node: s.NodeName(c.Node), Reasons: hinted(c.Reasons), Pause: wording.Plain(c.Pause)}
		a.Job = jobs[c.Service]
		a.PolicyOnly = c.PolicyOnly
		a.Image = c.Image
		if c.From != "" {
			a.From = s.NodeName(c.From)
		}
		p.Changes = append(p.Changes, a)
	}
	for _, r := range u.public {
		p.Public = append(p.Public, view.Reservation(s, r))
	}
	kept := map[string]bool{}
	for _, r := range u.plan.Reserve {
		kept[r.Key()] = true
		if r.Resource == "ports" {
			p.Ports = append(p.Ports, view.Reservation(s, r))
		}
	}
	for _, r := range u.plan.Release {
		if r.Resource == "ports" && !kept[r.Key()] {
			p.Released = append(p.Released, view.Reservation(s, r))
		}
	}
	if sys := s.Systems.At(p.System); u.same && (view.Settled(s, p.System) || sys.Settled == sys.Intent && len(state.AwaitedNodes(s, p.System)) > 0) {
		p.Settled = &api.DeployReply{System: p.System, Generation: sys.Generation, Intent: sys.Intent, Unchanged: true}
	}
	if len(u.strangers) > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("this deployment has nothing to do with the services that run as system %s, and would stop them; to run both, deploy under another name with --system NAME", p.System))
	}
	if len(p.Changes)+len(p.Ingress) == 0 && !u.same && !u.changesSecrets {
		p.Warnings = append(p.Warnings, "only the model's text changed: nothing is started or stopped")
	}
	applyLabelsToPlan(&p, view.Labels(s, p.System, u.draft.Source))
	return p
}

// postDeploy makes sure that the packages are on more than one node, then asks the leader to compose and store the
// generation.
func (n *deploys) postDeploy(r *http.Request) (any, error) {
	req, err := decode[api.DeployRequest](r)
	if err == nil {
		err = decodeModelFilesToUTF8(req.Files)
	}
	if err != nil {
		return nil, err
	}
	if req.Proposal == "" || len(req.Proposal) > 64 {
		return nil, &api.Error{Code: api.CodeUsage, Message: "the request needs a proposal id of 1 to 64 characters"}
	}
	n.proposed.Store(&req.PlanRequest, nil)
	defer n.proposed.Delete(&req.PlanRequest)
	if err := n.content.ReplicateFor(r.Context(), systemOf(req.System), slices.Collect(maps.Values(req.Packages))); err != nil {
		return nil, err
	}
	req.By = access.Asker(r.Context(), req.By)
	schemas, err := n.schemasToDeploy(r.Context(), req)
	if err == nil {
		err = n.recheckPlanAtDeploy(r.Context(), req, schemas)
	}
	if err != nil {
		return nil, err
	}
	rep, err := n.submit(r.Context(), origin{DeployRequest: req, Schemas: schemas, Origin: n.id.ID})
	if err == nil {
		awaitIndex(r.Context(), n.fsm, rep.Index)
	}
	return rep, err
}

func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("server: value does not encode: " + err.Error()) // plain data
	}
	return b
}

// origin is a deploy request on its way to the leader.
type origin struct {
	api.DeployRequest
	Origin string `json:"origin"` // node id that has the packages
	// Schemas are those of the packages that have migrations, by service: the leader may not have the packages.
	Schemas map[string]state.Schema `json:"schemas,omitempty"`
	// Useless is the key of a failing instance that its node wants replaced. No person saw a plan for that.
	Useless string `json:"useless,omitempty"`
}

// change composes the request on a State.
func (n *deploys) change(s *state.State, o origin) (change, error) {
	if o.Useless != "" {
		return planReplacement(s, o.Useless)
	}
	return planWithSecrets(s, o.DeployRequest, o.Schemas)
}

// submit has the leader compose and store a generation.
func (n *deploys) submit(ctx context.Context, req origin) (api.DeployReply, error) {
	if req.Ticket == "" && req.Useless == "" {
		n.awaitRunningChange(ctx, req.DeployRequest)
	}
	call := callCompose
	call.Timeout += timeToCompose(req)
	call.FirstTry += timeToCompose(req)
	return rpc.OnLeader(ctx, call, n.nodes, req, func(ctx context.Context, req origin) (api.DeployReply, error) {
		rep, err := n.composeHere(ctx, req)
		if errors.As(err, new(*state.ResultError)) { // State changed meanwhile: the next try succeeds, or says what came between
			rep, err = n.composeHere(ctx, req)
		}
		if err != nil {
			return rep, asError(err)
		}
		return rep, nil
	})
}

// timeToCompose returns how much longer a leader may take because the model is large.
func timeToCompose(req origin) time.Duration {
	const perByte, most = 20 * time.Microsecond, 35 * time.Second // a client waits for a minute
	return min(time.Duration(modelSizeBytes(req.Files))*perByte, most)
}

func (n *deploys) postCompose(r *http.Request) (any, error) {
	req, err := decode[origin](r)
	if err == nil {
		err = access.MayCompose(n.fsm.State(), access.Node(r.Context()), req.Useless)
	}
	if err != nil {
		return nil, err
	}
	return n.composeHere(r.Context(), req)
}

// composeHere composes again on the leader's State and stores the generation. It refuses if the result is not the plan
// that the operator saw.
func (n *deploys) composeHere(ctx context.Context, req origin) (api.DeployReply, error) {
	at := time.Now().UTC() // before State is read: reconcile.Decide concludes from it which nodes the generation was composed for
	s, err := n.fsm.Read(ctx)
	if err != nil {
		return api.DeployReply{}, err
	}
	system := systemOf(req.System)
	if p, done := s.Proposals.Get(req.Proposal); done {
		return api.DeployReply{System: system, Generation: p.Result.Generation, Intent: p.Result.Intent, Index: p.Index}, nil
	}
	u, err := n.change(s, req)
	if err != nil {
		return api.DeployReply{}, err
	}
	sys, first := s.Systems.At(system), n.queues.waitsFor(s, system, u.draft.Kind, req.Ticket, time.Now())
	switch {
	case u.same:
		return api.DeployReply{System: system, Generation: sys.Generation, Intent: sys.Intent, Unchanged: true}, n.updateComposeProject(ctx, s, req, u.draft.Source)
	case len(u.strangers) > 0 && !req.Replace:
		return api.DeployReply{}, &api.Error{Code: api.CodeConflict, Where: system,
			Message: fmt.Sprintf("this deployment has nothing to do with what runs as system %s, and would stop these services: %s", system, strings.Join(u.strangers, ", ")),
			Hint:    "To run both, deploy under another name: --system NAME. To replace the running services, add --replace."}
	case req.Useless != "":
		req.By = state.ByCluster
	case first != "":
		return api.DeployReply{}, &api.Error{Code: api.CodeStale, Where: system, Message: "this change has to wait for " + first, Hint: "Try again when that has finished; see isonomia status."}
	case req.Base != sys.Generation:
		return api.DeployReply{}, stale(s, system)
	case req.Digest != u.plan.Digest:
		return api.DeployReply{}, &api.Error{Code: api.CodeStale, Message: "the cluster changed since the plan was made", Hint: "Make a new plan, and review it."}
	}
	d := u.draft
	d.ID, d.By, d.Why, d.At, d.Origin = req.Proposal, req.By, cmp.Or(req.Why, d.Why), at, cmp.Or(d.Origin, req.Origin)
	if d.Secrets, err = n.vault.SealAll(s, system, req.By, req.Secrets); err != nil {
		return api.DeployReply{}, err
	}
	if u.model != nil && d.Kind == state.KindDeploy { // other changes copy the project of an earlier deployment
		if d.Source.Project, err = n.vault.SealProject(s, system, req.Project); err != nil {
			return api.DeployReply{}, err
		}
	}
	res, err := n.proposeAll(ctx, u.plan.Commands(d))
	if err != nil {
		return api.DeployReply{}, err
	}
	if res.Code == state.OK {
		n.vault.Announce(d.Secrets...)
		n.emit(api.Event{Kind: d.Kind, System: system, Message: fmt.Sprintf("generation %d, by %s", res.Generation, d.By)})
	}
	return api.DeployReply{System: system, Generation: res.Generation, Intent: res.Intent, Index: res.Index}, res.Err()
}

func stale(s *state.State, system string) error {
	g, _ := s.Generation(system, s.Systems.At(system).Generation)
	return &api.Error{Code: api.CodeStale, Message: fmt.Sprintf("generation %d was created after this plan was made (%s by %s)", g.Number, g.Kind, g.By), Hint: "Make a new plan, and review it."}
}

// proposeAll writes begin, parts and commit, in as few log entries as their size allows. It returns the result of
// commit.
func (n *deploys) proposeAll(ctx context.Context, cmds []state.Command) (state.Result, error) {
	var last state.Result
	groups, err := codec.Group(cmds)
	if err != nil {
		return last, err
	}
	for _, group := range groups {
		res, err := n.fsm.ProposeLocal(ctx, group...)
		if errors.Is(err, codec.ErrTooLarge) {
			return last, asError(err)
		}
		if err != nil {
			return last, &api.Error{Code: api.CodeNoQuorum, Message: "the leader changed: " + err.Error()}
		}
		for _, r := range res {
			if r.Code != state.OK {
				return r, nil
			}
		}
		last = res[len(res)-1]
	}
	return last, nil
}

func (n *deploys) postAbort(r *http.Request) (any, error) {
	req, err := decode[api.AbortRequest](r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), n.fsm.CommitTimeout(10*time.Second))
	defer cancel()
	res, err := n.fsm.Propose(ctx, state.Abort{Proposal: req.Proposal, System: systemOf(req.System), By: access.Asker(ctx, req.By)})
	if err != nil {
		return nil, err
	}
	return api.DeployReply{System: systemOf(req.System), Generation: res[0].Generation, Intent: res[0].Intent}, res[0].Err()
}
