package change

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// An adjustment changes a deployed system without a new model: it adds a generation to the newest intent. It is never
// rolled back, and earlier failures of other services do not affect it.

// adjustable returns the intent that an adjustment would belong to.
func adjustable(s *state.State, system string) (state.Intent, error) {
	sys := s.Systems.At(system)
	in, ok := s.Intent(system, sys.Intent)
	if !ok {
		return in, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("nothing is deployed as system %q", system), Hint: "See isonomia status."}
	}
	if g, running := state.RunningChange(s, system, state.KindRestart); running {
		return in, &api.Error{Code: api.CodeConflict, Message: "a deployment of this system is under way: " + describeRunningChange(g), Hint: "Wait until the deployment has finished, or abort it: isonomia abort."}
	}
	return in, nil
}

// CheckDeployed checks that services are deployed, on the given node if one is named, and returns that node's id.
func CheckDeployed(s *state.State, system string, services []string, node string) (id string, err error) {
	if node != "" {
		n, err := cluster.MemberNamed(s, node)
		if err != nil {
			return "", err
		}
		id = n.ID
	}
	for _, name := range services {
		var at []string
		for _, r := range s.ServiceInstances(system, name) {
			if !r.Obsolete {
				at = append(at, r.Node)
			}
		}
		switch {
		case len(at) == 0:
			hint := config.Suggestion(name, state.KnownServices(s, system))
			hint = cmp.Or(hint, "See isonomia status.")
			return "", &api.Error{Code: api.CodeNotFound, Where: name, Message: fmt.Sprintf("no service %q is deployed as part of system %s", name, system), Hint: hint}
		case id != "" && !slices.Contains(at, id):
			return "", &api.Error{Code: api.CodeNotFound, Where: name, Message: fmt.Sprintf("%s does not run on %s", name, node), Hint: "See isonomia status."}
		}
	}
	return id, nil
}

// planAdjustment restarts, stops, starts or scales services of what is deployed.
func planAdjustment(s *state.State, system string, req api.PlanRequest) (change, error) {
	if len(req.Services) == 0 {
		return change{}, &api.Error{Code: api.CodeUsage, Message: "which service is meant?"}
	}
	node, err := CheckDeployed(s, system, req.Services, req.Node)
	if err != nil {
		return change{}, err
	}
	in, err := adjustable(s, system)
	if err != nil {
		return change{}, err
	}
	namesMirror := req.Services[0] == state.MirrorService && s.Custody.Has(state.MirrorKey(system))
	if namesMirror && len(req.Services) == 1 && (req.Kind == state.KindStop || req.Kind == state.KindScale) {
		return change{}, &api.Error{Code: api.CodeUsage, Message: state.MirrorService + " is the disk that stores the mirrored data, and has no program to " + req.Kind,
			Hint: "Specify a service that uses the disk. To stop mirroring, remove the mirror setting and deploy again."}
	}
	if len(req.Packages) > 0 {
		if in, err = withEditedMounts(in, req); err != nil {
			return change{}, err
		}
	}
	var p diff.Plan
	var diags config.Diagnostics
	why := req.Kind + " " + strings.Join(req.Services, ", ")
	isDeployment := len(req.Packages) > 0
	switch req.Kind {
	case state.KindRestart:
		for _, service := range req.Services {
			startsIt := query.IsComposeProject(in.Source) && node == ""
			if by := query.StoppedBy(s, system, service); by != "" && !startsIt {
				return change{}, HaltedError(service, by)
			}
		}
		p, diags = plan.RestartingByHand(parsed.Model, s, in, plan.Restart{Services: req.Services, Node: node}, req.NoDeps)
	case state.KindScale:
		if query.IsComposeProject(in.Source) {
			in, p, diags = plan.ScalingContainers(parsed.Model, s, in, req.Services[0], req.Instances)
			isDeployment = isDeployment || !p.Empty()
		} else {
			p, diags = plan.Scaling(parsed.Model, s, in, req.Services[0], req.Instances)
		}
		why += fmt.Sprintf(" to %d", req.Instances)
	default:
		if req.Kind == state.KindStart && req.NoDeps {
			p, diags = plan.StartingOnly(parsed.Model, s, in, req.Services)
		} else {
			p, diags = plan.Halting(parsed.Model, s, in, req.Services, req.Kind == state.KindStop)
		}
	}
	if diags.HasErrors() {
		return change{}, InvalidModel(diags, in.Source)
	}
	if isDeployment {
		return change{plan: p, draft: redeployment(s, in, why)}, nil
	}
	d := diff.Draft{Kind: req.Kind, Intent: in.Number, Why: why}
	if req.Kind == state.KindScale {
		d.Scaled = plan.WithCount(in.Scaled, req.Services[0], req.Instances)
	}
	return change{plan: p, draft: d, same: p.Empty() && req.Kind != state.KindRestart}, nil
}

// maxArgs bounds the arguments of a run by hand, in bytes.
const maxArgs = 32 << 10

// planRun runs a job by hand: its instance is replaced by one that runs at once.
func planRun(s *state.State, system string, req api.PlanRequest) (change, error) {
	if args := strings.Join(req.Args, " "); len(req.Services) != 1 || len(args) > maxArgs || strings.Contains(args, "\x00") {
		return change{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("specify exactly one job, with at most %d KB of arguments, which must be text", maxArgs>>10)}
	}
	name := req.Services[0]
	in, err := adjustable(s, system)
	if err != nil {
		return change{}, err
	}
	for _, r := range s.ServiceInstances(system, name) {
		if err := checkRun(r); err != nil {
			return change{}, err
		}
		if len(req.Args) > 0 && !plan.AppendsWords(s, r) {
			return change{}, &api.Error{Code: api.CodeUsage, Where: name, Message: name + " is a service of a Compose project, so no arguments can be appended to its command",
				Hint: "To run another command in its place: isonomia run " + name + " -- COMMAND"}
		}
	}
	u, err := restart(s, in, plan.Restart{Services: req.Services, Args: req.Args})
	ofJob := func(r state.InstanceSpec) bool { return r.Service == name }
	if err == nil && !slices.ContainsFunc(u.plan.Added, ofJob) {
		_, err = CheckDeployed(s, system, req.Services, "") // a job that a rollback left out is still in the model, so this is asked last
		err = cmp.Or[error](err, &api.Error{Code: api.CodeConflict, Where: name, Message: "no node can run " + name + " now", Hint: "See isonomia members."})
	}
	if i := slices.IndexFunc(u.plan.Added, ofJob); i >= 0 && slices.ContainsFunc(u.plan.Added[i+1:], ofJob) {
		err = &api.Error{Code: api.CodeUsage, Where: name, Message: name + " has several instances, and only a job with one instance can be run manually"}
	}
	u.draft.Kind, u.draft.Why = state.KindRun, "run "+name
	return u, err
}

// checkRun returns an error if an instance stands in the way of a run by hand.
func checkRun(r state.Instance) error {
	name := r.Service
	switch {
	case !r.Job && !r.IsJob():
		return &api.Error{Code: api.CodeUsage, Where: name, Message: name + " is not a job", Hint: "To run a single command: isonomia run " + name + " -- COMMAND. To restart the service: isonomia restart " + name}
	case r.Halted != "":
		return HaltedError(name, r.Halted)
	case r.Moving() && !r.Run.Open(): // its log has nothing to follow
		return &api.Error{Code: api.CodeConflict, Where: name, Message: fmt.Sprintf("%s is %s its data", name, r.Phase), Hint: "Try again when that operation has finished; see isonomia status."}
	case r.Phase.Alive() || r.Run.Open():
		return &api.Error{Code: api.CodeConflict, Where: name, Message: name + " is already running", Hint: "Wait until the job has finished: isonomia logs --follow " + name}
	}
	return nil
}

func HaltedError(service, by string) error {
	return &api.Error{Code: api.CodeConflict, Where: service, Message: fmt.Sprintf("%s was stopped by %s", service, by), Hint: "Start it: isonomia start " + service}
}

// unscaled returns a note for each manual scaling that the new model overrides.
func unscaled(s *state.State, system string, m *config.Model) (notes []string) {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	for _, name := range state.SortedKeys(in.Scaled) {
		if d := m.Service(name); d != nil && d.Instances != in.Scaled[name] {
			notes = append(notes, fmt.Sprintf("%s was scaled to %d; the deployed configuration specifies a different number of instances, which applies from now on", name, in.Scaled[name]))
		}
	}
	return notes
}

func restart(s *state.State, in state.Intent, what plan.Restart) (change, error) {
	p, diags := plan.Restarting(parsed.Model, s, in, what)
	if diags.HasErrors() {
		return change{}, InvalidModel(diags, in.Source)
	}
	return change{plan: p, draft: diff.Draft{Kind: state.KindRestart, Intent: in.Number, Why: "restart " + strings.Join(what.Services, ", ")}}, nil
}

// planReplacement plans the restart of an instance that its node reports as failing, unless it is already being
// replaced.
func planReplacement(s *state.State, useless string) (change, error) {
	r, ok := s.Instances.Get(useless)
	if !ok || r.Obsolete || r.Phase != state.Active {
		return change{}, &api.Error{Code: api.CodeConflict, Message: "the instance is already being replaced"}
	}
	in, err := adjustable(s, r.System)
	if err != nil {
		return change{}, err
	}
	return restart(s, in, plan.Restart{Services: []string{r.Service}, Node: r.Node, Index: &r.Index, Useless: true})
}

// Replace asks the leader to restart a local instance that runs but does not work.
func (n *Deployer) Replace(ctx context.Context, r state.Instance, why string) error {
	req := Submission{Origin: n.Cluster.Self, Useless: r.Key}
	req.System, req.Proposal = r.System, fmt.Sprintf("unwell/%s/%d", r.Key, r.Claim)
	req.Why = fmt.Sprintf("%s on %s: %s", r.Label(), n.Cluster.Raft.State().NodeName(r.Node), why)
	rep, err := n.submit(ctx, req)
	if err == nil {
		n.Cluster.AwaitIndex(ctx, rep.Index)
	}
	return err
}
