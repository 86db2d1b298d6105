package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/leader"
)

// Two kinds of restore do more than load a snapshot in place. A restore onto another node redeploys the current model,
// with the service on that node. A restore of a state whose node is down is a manual take-over.

// kindRestore is a request only: in State it is a deploy.
const kindRestore = "restore"

// planRestore composes the newest intent again, with a service on the given node and with the data of a snapshot.
func planRestore(s *state.State, system string, req api.PlanRequest) (change, error) {
	if len(req.Services) != 1 {
		return change{}, &api.Error{Code: api.CodeUsage, Message: "restore onto a node is for one service"}
	}
	name := req.Services[0]
	to, err := memberNamed(s, req.Node)
	if err != nil {
		return change{}, err
	}
	r, err := stateInstance(s, system, name)
	if err != nil {
		return change{}, err
	}
	snap, err := snapshotToRestore(s, r, req.Snapshot)
	if err != nil {
		return change{}, err
	}
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	parsed, diags := plan.StoredModel(ParseModel, s, in)
	if diags.HasErrors() {
		return change{}, invalid(diags, in.Source)
	}
	m, diags := plan.Compose{State: s, System: system, Model: parsed, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: in.Scaled,
		Halt: stoppedBeside(s, r), Prefer: placedOn(s, system, name, to.ID), Returns: []state.Return{plan.ReturnTo(s, snap)}}.Run()
	if diags.HasErrors() {
		return change{}, invalid(diags, in.Source)
	}
	for _, now := range m.Instances {
		if now.Service == name && now.Node != to.ID {
			return change{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s may not run on %s", name, to.Name),
				Hint: "Check the model's distribution, the services that must be on the same node, and isonomia members."}
		}
	}
	return newChange(s, system, m, plan.Draft{Kind: state.KindDeploy, Source: in.Source, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: in.Scaled,
		Origin: in.Origin, Why: fmt.Sprintf("restore %s@%d onto %s", name, snap.Generation, to.Name)}), checkLoads(s, m.Instances, m.Returns)
}

// stoppedBeside returns the services that a person has stopped while r runs. New data give r's users new keys, which would start them.
func stoppedBeside(s *state.State, r state.Instance) map[string]bool {
	stopped := map[string]bool{}
	for o := range s.SystemRefs(r.System) {
		if r.Halted == "" && !o.Obsolete && o.Halted != "" {
			stopped[o.Service] = true
		}
	}
	return stopped
}

// checkLoads refuses instances whose servers cannot load the data that they would get.
func checkLoads(s *state.State, instances []state.InstanceSpec, returns []state.Return) error {
	if e := plan.CheckLoads(s, instances, returns); e != nil {
		return &api.Error{Code: api.CodeConflict, Message: e.Error(), Hint: e.Hint()}
	}
	return nil
}

// checkAdaptation is checkLoads for the places that the leader would give some components in the State then.
func checkAdaptation(then *state.State, system string, concerns func(component string) bool) error {
	in, _ := then.Intent(system, then.Systems.At(system).Intent)
	m, _ := plan.ComposeIntent(ParseModel, then, in) // the leader reports a model that cannot be composed
	return checkLoads(then, slices.DeleteFunc(m.Instances, func(r state.InstanceSpec) bool { return !concerns(r.CustodyKey()) }), nil)
}

// snapshotToRestore is generationOf for a restore. A snapshot that failed its verification must be named by its number.
func snapshotToRestore(s *state.State, r state.Instance, generation uint64) (state.Snapshot, error) {
	snap, err := generationOf(s, r.CustodyKey(), r.Service, generation)
	if meant, ok := reconcile.NewestToRestore(s, r.CustodyKey()); ok && generation == 0 {
		snap = meant
	}
	if err != nil || generation != 0 || !snap.Bad() {
		return snap, err
	}
	command := func(x state.Snapshot) string {
		return fmt.Sprintf("isonomia restore %s@%d --system %s", r.Service, x.Generation, r.System)
	}
	hint := "No snapshot of it is verified. To try this one all the same: " + command(snap)
	if good, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return !x.Proven.IsZero() }); ok {
		hint = fmt.Sprintf("The newest verified one is %d, of %s: %s", good.Generation, good.At.UTC().Format(time.RFC3339), command(good))
	}
	return snap, &api.Error{Code: api.CodeConflict, Hint: hint,
		Message: fmt.Sprintf("snapshot %d, the newest of %s, failed its verification: %s", snap.Generation, r.Service, snap.Verification.Reason)}
}

// snapshotToTakeOver returns the named snapshot, or else the newest that a live node has and that is not bad.
func snapshotToTakeOver(s *state.State, r state.Instance, generation uint64) (state.Snapshot, error) {
	usable := func(x state.Snapshot) bool { return !x.Bad() && state.HeldByOther(s, x, "") }
	if snap, ok := s.NewestSnapshot(r.CustodyKey(), usable); ok && generation == 0 {
		return snap, nil
	}
	return snapshotToRestore(s, r, generation)
}

// stateInstance is the instance of the newest generation that has a service's state, whatever its phase.
func stateInstance(s *state.State, system, service string) (state.Instance, error) {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Managed {
			return r, nil
		}
	}
	_, err := custodian(s, system, service)
	return state.Instance{}, err
}

// placedOn are the newest generation's instances, with a service on a node.
func placedOn(s *state.State, system, service, node string) (instances []state.InstanceSpec) {
	for _, r := range s.SystemInstances(system) {
		if r.Obsolete {
			continue
		}
		spec := r.InstanceSpec
		if spec.Service == service && spec.Node != node {
			spec.Node, spec.Spec.Ports = node, nil // its numbers there are others
		}
		instances = append(instances, spec)
	}
	return instances
}

// restoreMethod is how a restore is carried out.
type restoreMethod int

const (
	restoreInPlace      restoreMethod = iota // by the instance's agent alone
	restoreByDeployment                      // see restoreInOrder
	restoreByTakeOver
	restoreByPromotion
)

// restoreDecision is what a restore does, and so what its plan says.
type restoreDecision struct {
	method   restoreMethod
	instance state.Instance
	snapshot state.Snapshot
	holder   state.Node    // for a take-over: the node that is down
	heir     state.Replica // for a promotion
}

func decideRestore(s *state.State, req api.RestoreRequest) (d restoreDecision, err error) {
	if !req.At.IsZero() {
		return d, &api.Error{Code: api.CodeUsage, Message: "a restore to a time has no plan until its snapshot is made", Hint: "Copy the snapshot first."}
	}
	r, err := stateInstance(s, req.System, req.Service)
	if err != nil {
		return d, err
	}
	if holder := s.Nodes.At(s.Custody.At(r.CustodyKey()).Node); holder.Down {
		return decideTakeOver(s, r, holder, req)
	}
	if req.TakeOver && req.Generation == 0 && (r.Replicates || r.Carrier != "") { // a promotion was meant, and the leader may have been first
		return d, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("there is nothing to take over: the data of %s are not on a node that is down", r.Service),
			Hint: "See isonomia status --system " + r.System + "."}
	}
	if r.Phase != state.Failed { // else its data may be the cause of the failure
		if r, err = custodian(s, req.System, req.Service); err != nil {
			return d, err
		}
	}
	if d.snapshot, err = snapshotToRestore(s, r, req.Generation); err != nil {
		return d, err
	}
	if req.Generation == 0 && d.snapshot.Archive.Routine && r.Phase == state.Active {
		return d, needsTarget(s, r)
	}
	if r.IsJob() && r.Phase == state.Active {
		return d, &api.Error{Code: api.CodeConflict, Message: r.Service + " is in the middle of a run", Hint: "Try again when that has ended; see isonomia status."}
	}
	d.instance = r
	// A server needs a new timeline, which ends the sync of its replicas.
	if _, _, stored := state.InStore(s, r); stored || r.Replicates || r.Phase == state.Failed || len(s.UsersOf(r.InstanceSpec)) > 0 {
		d.method = restoreByDeployment
	}
	return d, nil
}

// needsTarget refuses to restore a running server to the end of its archive, which has the mistake that is to be undone.
func needsTarget(s *state.State, r state.Instance) error {
	hint := fmt.Sprintf("Name a time: isonomia restore %s --at TIME --system %s.", r.Service, r.System)
	if asked, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return !x.Archive.Routine && !x.Incidental }); ok {
		hint += fmt.Sprintf(" The last snapshot that was asked for is %s@%d, of %s.", r.Service, asked.Generation, asked.At.UTC().Format(time.RFC3339))
	}
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the newest snapshot of %s is its archive, which follows the present data", r.Service), Hint: hint}
}

func decideTakeOver(s *state.State, r state.Instance, holder state.Node, req api.RestoreRequest) (d restoreDecision, err error) {
	if carrier := s.Custody.At(r.CustodyKey()).Carrier; carrier != "" {
		return decideForCarrier(s, carrier, holder, req)
	}
	if heir := state.Heir(s, r.CustodyKey()); heir.Node != "" && req.Generation == 0 {
		return decidePromotion(s, r, holder, heir, req)
	}
	snap, err := snapshotToTakeOver(s, r, req.Generation)
	switch {
	case err != nil:
		return d, err
	case !req.TakeOver:
		return d, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the state of %s is on %s, which is down", r.Service, holder.Name),
			Hint: fmt.Sprintf("To go on elsewhere from generation %d, of %s, without what %s wrote since, add --take-over.", snap.Generation, snap.At.UTC().Format(time.RFC3339), holder.Name)}
	case !holder.Fenced:
		return d, notFenced(r, holder)
	case !state.HeldByOther(s, snap, holder.ID):
		return d, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no node that is up has snapshot %d of %s", snap.Generation, r.Service),
			Hint: "See isonomia snapshots " + r.Service + "."}
	}
	d = restoreDecision{method: restoreByTakeOver, instance: r, snapshot: snap, holder: holder}
	return d, checkAdaptation(afterTakeOver(s, r, snap), r.System, func(component string) bool { return component == r.CustodyKey() })
}

func notFenced(r state.Instance, holder state.Node) error {
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s may still be running on %s: it is not fenced yet", r.Service, holder.Name),
		Hint: fmt.Sprintf("Try again %v after it was marked down.", reconcile.FenceAfter)}
}

// afterTakeOver returns a copy of s in which a snapshot has custody of the state of r.
func afterTakeOver(s *state.State, r state.Instance, snap state.Snapshot) *state.State {
	then := *s
	then.Custody = s.Custody.Set(r.CustodyKey(), state.Custody{Snapshot: snap.ID, Timeline: state.TakenOver(s.Index, snap)})
	return &then
}

// takeOver moves the state of a node that is down to another node, on an operator's request.
func (n *Server) takeOver(ctx context.Context, s *state.State, d restoreDecision, req api.RestoreRequest) (out api.Restored, err error) {
	r, snap, holder := d.instance, d.snapshot, d.holder
	cmd := state.TakeOver{System: r.System, Service: r.Service, Container: r.Container, Node: holder.ID, Epoch: holder.Epoch, Snapshot: snap.Generation, At: time.Now().UTC()}
	if s.Version >= state.FallBackVersion {
		cmd.Manual, cmd.Exact = true, req.Generation != 0
	}
	if cmd.Forced, err = n.outwaitLease(ctx, r, holder, req.Force); err != nil {
		return out, err
	}
	if err := n.Propose(ctx, cmd); err == nil {
		n.cfg.Emit(leader.Event(n.fsm.State(), cmd))
	} else if !n.goesOnFrom(ctx, r, snap) { // the leader waits for the same lease, and may have been first
		return out, err
	}
	out = api.Restored{Service: r.Service, Generation: snap.Generation, Size: snap.Size}
	if cmd.Forced {
		out.MayRunOn = holder.Name
	}
	return out, nil
}

// goesOnFrom reports whether the state of r has been taken over from a snapshot since r was composed.
func (n *Server) goesOnFrom(ctx context.Context, r state.Instance, snap state.Snapshot) bool {
	s, err := n.cfg.Replica.Read(ctx)
	if err != nil {
		return false
	}
	line := s.Custody.At(r.CustodyKey()).Timeline
	again, _ := s.SnapshotByID(r.CustodyKey(), snap.ID) // a timeline begins with a new entry for its snapshot
	return line != r.Spec.Timeline && again.Timeline == line
}

// longestOutwait is the longest term of a lease that a request waits for.
const longestOutwait = 5 * time.Minute

// outwaitLease waits until a fenced node's lease for a service is over. mayRun says that it has no end, or was not waited for.
func (n *Server) outwaitLease(ctx context.Context, r state.Instance, holder state.Node, force bool) (mayRun bool, err error) {
	for s := n.fsm.State(); err == nil; s, err = n.fsm.Wait(ctx, s.Index+1) {
		if now := s.Nodes.At(holder.ID); !now.Down || now.Epoch != holder.Epoch {
			return false, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s came back or was removed meanwhile, so nothing was done", holder.Name),
				Hint: "See isonomia status --system " + r.System + "."}
		}
		if term, mayRun, err := leaseToOutwait(s, r, holder, force); term == 0 {
			return mayRun, err
		}
	}
	return false, err
}

// leaseToOutwait returns the term of the lease that a take-over has to wait for; 0 if there is none, or on an error.
func leaseToOutwait(s *state.State, r state.Instance, holder state.Node, force bool) (term time.Duration, mayRun bool, err error) {
	switch term = state.BindingTerm(s, r.LeaseKey(), holder.ID); {
	case term == 0 || term == state.Unlimited || force:
		return 0, term > 0, nil
	case term > longestOutwait:
		return 0, false, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s may still be running on %s: its lease lasts for %v after that node was fenced", r.Service, holder.Name, term),
			Hint: "Wait for that. Or make sure that the machine is off, and add --force."}
	}
	return term, false, nil
}
