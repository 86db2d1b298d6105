package change

import (
	"cmp"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// change is a requested change of a system, composed on one State: the plan, and the draft of its generation. The node
// that shows a plan composes it, and so does the leader that stores it. Composing is deterministic, and the plan's
// digest proves that both agree.
type change struct {
	plan  diff.Plan
	draft diff.Draft
	model *config.Model // nil unless planModel has composed it
	// same is true if not even the text of the model differs from that of the newest intent.
	same bool
	// sameIfEmpty is true if only the plan keeps same from being true.
	sameIfEmpty bool
	// strangers are the services that would stop because the model seems to belong to another system.
	strangers []string
	// equipment is what the services of a deploy need on the nodes to which they may fail over.
	equipment []inventory.Equipment
	// public is as in api.Plan.
	public []state.Reservation
	// changesSecrets says that the generation sets secrets, or brings back their earlier values.
	changesSecrets bool
	// renamesVolumes says that a deploy has other names for its volumes than the newest intent, and so must be sent even if nothing else differs.
	renamesVolumes bool

	// terms says whether the system of a deploy is a copy, and when it expires.
	terms state.SetPreview

	skippedSnapshots, missingSnapshots []string // as in api.Plan
}

// planChange composes the requested change on a State. schemas are those of the request's packages.
func planChange(s *state.State, req api.PlanRequest, schemas map[string]state.Schema) (change, error) {
	u, err := planOfKind(s, req, schemas)
	if err != nil {
		return u, err
	}
	ended, inTheWay := plan.CommandsEndedBy(s, u.plan)
	if inTheWay != nil {
		return change{}, commandInTheWay(s, inTheWay)
	}
	for _, o := range ended {
		u.plan.Warnings = append(u.plan.Warnings, plan.DescribeCommand(s, o)+" is still running, and ends with this change")
	}
	return u, nil
}

func planOfKind(s *state.State, req api.PlanRequest, schemas map[string]state.Schema) (change, error) {
	system := cluster.SystemOf(req.System)
	if err := cluster.CheckSystem(system); err != nil {
		return change{}, err
	}
	mayBeMerged := req.Kind == "" || req.Kind == state.KindDeploy || req.Kind == state.KindUndeploy
	if mayBeMerged && req.MergedWith != nil && *req.MergedWith != s.Systems.At(system).Intent {
		return change{}, outdated(system)
	}
	switch req.Kind {
	case state.KindDeploy, "":
		terms, err := previewTerms(s, system, req)
		if err != nil {
			return change{}, err
		}
		u, err := planDeploy(previews.With(s, terms), system, req, schemas)
		u.terms, u.plan.Notes = terms, slices.Concat(u.plan.Notes, previews.DescribeNetwork(terms), describePreview(terms, req.TTL))
		u.same = u.same && !u.changesOutgoing()
		return u, err
	case state.KindUndeploy:
		return planUndeploy(s, system, req.Services, req.KeepDependents)
	case state.KindRollback:
		return planRollback(s, system, req)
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
	u, err := planChange(withNewSecrets(s, cluster.SystemOf(req.System), state.SortedKeys(req.Secrets)), req.PlanRequest, schemas)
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
	d := diff.Draft{Kind: state.KindDeploy, Source: source, Packages: req.Packages, Schemas: schemas, NoSnapshot: req.NoSnapshot}
	model, diags := parsed.Model(d.Source)
	if diags.HasErrors() {
		return change{}, InvalidModel(diags, d.Source)
	}
	if err := checkNetworkOfCopy(s, system, model, d.Source); err != nil {
		return change{}, err
	}
	if d.Source.VolumeNames, err = volumeNamesOfDeploy(s, system, model, req); err != nil {
		return change{}, err
	}
	if s.IsUpgraded() { // a node of the latest release cannot read the field
		if d.Source.Declared, err = declaredByDeploy(model, req); err != nil {
			return change{}, err
		}
	}
	imports, err := timelines.ImportReturns(s, system, model, req.Imports)
	if err != nil {
		return change{}, &api.Error{Code: api.CodeConflict, Message: err.Error(), Hint: "Run the command again."}
	}
	compose := plan.Compose{State: s, System: system, Model: model, Returns: imports}
	compose = compose.WithOptions(plan.DeployOptions{Only: req.Only, StartStopped: req.StartStopped, NoStart: req.NoStart, Recreate: req.Recreate, Restart: req.Restart})
	d.Scaled, d.Excluded = compose.Scaled, slices.Sorted(slices.Values(compose.Excluded))
	d.KeepsRunning = req.KeepRunning && query.HasNothingToGoBackTo(s, system)
	d.AcceptsExits = req.AcceptExits
	if req.OneOff == nil {
		return planModel(compose, d)
	}
	_, withService, err := composeOneOff(s, system, *req.OneOff, imports)
	if err != nil {
		return change{}, err
	}
	compose.Likely = withService.Instances // so that new volumes are made on the node on which the command will run
	u, err := planModel(compose, d)
	retryOnly(s, &u.plan, req.Only) // the service itself may be failing until the command has run
	u.same = u.sameIfEmpty && u.plan.Empty()
	u.draft.ForOneOff = plan.OnlyAdds(s, u.plan)
	return u, err
}

// planModel composes a parsed model: that of the draft's source, or an empty one. It completes compose from the draft.
func planModel(compose plan.Compose, d diff.Draft) (change, error) {
	s, system, model := compose.State, compose.System, compose.Model
	compose.Packages, compose.Schemas, compose.Excluded, compose.Scaled = d.Packages, d.Schemas, d.Excluded, d.Scaled
	run := compose.Run
	if d.Kind == state.KindDeploy {
		run = compose.Deployment
	}
	m, diags := run()
	if diags.HasErrors() {
		return change{}, modelPlacementError{InvalidModel(inventory.WithInstallHints(s, model, diags), d.Source)}
	}
	if err := checkLoads(s, m.Instances, m.Returns); err != nil && d.Kind == state.KindDeploy {
		return change{}, err
	}
	u := newChange(s, system, m, d)
	u.model = model
	if d.Kind == state.KindDeploy {
		u.strangers, u.equipment = diff.Strangers(s, system, m), inventory.EquipmentForFailover(model, d.Excluded)
	}
	if len(query.Intersect(u.strangers, compose.Only)) > 0 { // the command names the service, and scales it to zero
		u.strangers = nil
	}
	if d.Kind == state.KindDeploy && !u.same {
		u.plan.Warnings = append(u.plan.Warnings, plan.ExposureWarnings(s, model)...)
		u.plan.Warnings = append(u.plan.Warnings, compose.WorkerWarnings(m)...)
	}
	if d.Scaled == nil {
		u.plan.Notes = append(u.plan.Notes, unscaled(s, system, model)...)
	}
	return u, nil
}

func InvalidModel(diags config.Diagnostics, src state.Source) error {
	return message.InvalidModel(diags, src, query.IsComposeProject(src))
}

func hasSameFiles(stored, sent state.Source) bool {
	return maps.EqualFunc(stored.Files, sent.Files, isSameModelFile) || query.IsSameTranslation(stored, sent)
}

func newChange(s *state.State, system string, m diff.Manifest, d diff.Draft) change {
	u := change{plan: diff.Diff(s, system, m), draft: d}
	if d.Kind == state.KindUndeploy {
		u.plan.StopsBecause(func(diff.Change) string { return "it is undeployed" })
	}
	in, ok := s.Intent(system, s.Systems.At(system).Intent)
	plan.NameImages(parsed.Model, s, u.plan.Changes, in, state.Intent{System: system, Source: d.Source, Packages: d.Packages})
	sameText := hasSameFiles(in.Source, d.Source) && maps.Equal(in.Packages, d.Packages) &&
		query.IsComposeProject(in.Source) == query.IsComposeProject(d.Source) &&
		slices.Equal(in.Excluded, d.Excluded) && (in.Source.Transplant == nil) == (d.Source.Transplant == nil)
	u.sameIfEmpty = (sameText && ok || !ok && len(m.Instances) == 0) && in.Abort == ""
	u.same = u.sameIfEmpty && u.plan.Empty()
	u.renamesVolumes = d.Kind == state.KindDeploy && !maps.Equal(in.Source.VolumeNames, d.Source.VolumeNames)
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
	d := diff.Draft{Kind: state.KindUndeploy}
	if len(services) == 0 {
		return planModel(plan.Compose{State: s, System: system, Model: &config.Model{}, Returns: plan.WithUndoOfRunningDeployment(s, system, nil)}, d)
	}
	if len(in.Source.Files) == 0 {
		_, err := CheckDeployed(s, system, services, "")
		return change{}, err
	}
	model, diags := plan.StoredModel(parsed.Model, s, in)
	if diags.HasErrors() {
		return change{}, InvalidModel(diags, in.Source)
	}
	isInModel := func(name string) bool { return model.Service(name) != nil } // it may have no instance, for lack of a node or because it is being removed
	if _, err := CheckDeployed(s, system, slices.DeleteFunc(slices.Clone(services), isInModel), ""); err != nil {
		return change{}, err
	}
	excluded := withIdleMirror(model, slices.Compact(slices.Sorted(slices.Values(slices.Concat(in.Excluded, services)))))
	isProject := query.IsComposeProject(in.Source)
	if isProject && !slices.ContainsFunc(model.Services, func(svc *config.Service) bool { return !slices.Contains(excluded, svc.Name) }) {
		return planUndeploy(s, system, nil, false)
	}
	d.Source, d.Packages, d.Schemas, d.Scaled, d.Excluded = in.Source, in.Packages, in.Schemas, in.Scaled, excluded
	compose := plan.Compose{State: s, System: system, Model: model}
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

// explain composes the change again, and adds to its plan why services are where they are.
func explain(s *state.State, req api.PlanRequest, u change, out *api.Plan) error {
	if req.Kind != state.KindDeploy && req.Kind != "" {
		return &api.Error{Code: api.CodeUsage, Message: "only the plan of a deploy can be explained, not that of a rollback or another change"}
	}
	m, diags := parsed.Model(u.draft.Source)
	if diags.HasErrors() {
		return InvalidModel(diags, u.draft.Source)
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
		return InvalidModel(diags, u.draft.Source)
	}
	reasons := func(list []diff.NodeReason) []api.NodeReason {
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
func explainable(m *config.Model, p diff.Plan) []string {
	var out []string
	for _, c := range p.Changes {
		if c.Action == diff.ActStart || c.Action == diff.ActMove {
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
	p.KeepsRunning, p.SkippedSnapshots, p.MissingSnapshots = u.draft.KeepsRunning, u.skippedSnapshots, u.missingSnapshots
	p.Ingress = view.IngressChanges(u.plan.IngressChanges)
	p.Warnings = slices.Clone(u.plan.Warnings)
	if !u.same {
		p.Notes = slices.Clone(u.plan.Notes)
	}
	jobs := plan.JobsOf(&u.plan, s)
	for _, c := range u.plan.Changes {
		a := api.Change{Action: string(c.Action), Service: c.Service, Index: c.Index, Node: s.NodeName(c.Node), Reasons: c.Reasons, Pause: c.Pause}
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
	if sys := s.Systems.At(p.System); u.same && !u.renamesVolumes && (view.Settled(s, p.System) || sys.Settled == sys.Intent && len(state.AwaitedNodes(s, p.System)) > 0) {
		p.Settled = &api.DeployReply{System: p.System, Generation: sys.Generation, Intent: sys.Intent, Unchanged: true}
	}
	if len(u.strangers) > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("this deployment has nothing to do with the services that run as system %s, and would stop them; to run both, deploy under another name with --system NAME", p.System))
	}
	if len(p.Changes)+len(p.Ingress) == 0 && !u.same && !u.changesSecrets && !u.changesOutgoing() {
		p.Notes = append(p.Notes, "only the model's text changed: nothing is started or stopped")
	}
	view.PreparePlan(&p, view.Reader(s, p.System, u.draft.Source))
	return p
}

// deployableSource refuses new files until State is upgraded, because a leader with the latest release might plan them differently, or not at all.
// Until then, files that were deployed before keep the form in which they are stored, which that release can read.
func deployableSource(s *state.State, system string, source state.Source, packages map[string]string) (state.Source, error) {
	if s.IsUpgraded() {
		return source, nil
	}
	for _, in := range deploymentsOfSystem(s, system) {
		if hasSameFiles(in.Source, source) && maps.Equal(in.Packages, packages) {
			source.Files, source.Format = in.Source.Files, in.Source.Format
			return source, nil
		}
	}
	return source, UpgradeUnfinished(s)
}

func UpgradeUnfinished(s *state.State) error {
	return &api.Error{Code: api.CodeConflict, Message: "new files cannot be deployed until the cluster's upgrade has finished, which waits for " + NamesOfNodesToUpgrade(s),
		Hint: "Upgrade those nodes with isonomia node upgrade, or remove one that is lost with isonomia remove NODE. Until then, you can restart, restore and roll back."}
}

func NamesOfNodesToUpgrade(s *state.State) string {
	var names []string
	for _, n := range s.NodesToUpgrade() {
		names = append(names, n.Name)
	}
	if len(names) == 0 {
		return "the leader"
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

func modelSizeBytes(files map[string][]byte) (size int) {
	for _, text := range files {
		size += len(text)
	}
	return size
}

// isSameModelFile reports whether a request's file equals the stored one, which an earlier release may have stored without converting it to UTF-8.
func isSameModelFile(stored, sent []byte) bool {
	if string(stored) == string(sent) {
		return true
	}
	text, err := textfile.Decode(stored)
	return err == nil && string(text) == string(sent)
}

// alwaysAllowedModelMemory is the memory that parsing a model may always take, so that a node short of memory still accepts a deploy that fixes it.
const alwaysAllowedModelMemory = 64 << 20

// checkModelFitsMemory refuses a new model for which the kernel might kill this agent. The limits of models allow texts that take
// gigabytes to parse, and many nodes have less.
func checkModelFitsMemory(files map[string][]byte, available func() int64) error {
	if modelSizeBytes(files) > config.MaxSourceBytes {
		return nil // the parser refuses an oversized model without reading it
	}
	var need int64
	for _, text := range files {
		need += limits.Memory(text)
	}
	if need <= alwaysAllowedModelMemory || need <= available() {
		return nil
	}
	debug.FreeOSMemory() // free the garbage from planning, so that it does not count against the deploy
	if have := available(); need > have {
		return &api.Error{Code: api.CodeFailed,
			Message: fmt.Sprintf("reading this model may take %d MiB of memory, and the node or its leader has %d MiB available", need>>20, have>>20),
			Hint:    "Move large data from the model into packages, or split the model into several systems."}
	}
	return nil
}
