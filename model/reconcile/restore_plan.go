package reconcile

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// RestoreRequest is a person's request to give a service the data of a snapshot. Data of another system, of a backup or of
// a point in time become a snapshot of the service first.
type RestoreRequest struct {
	System, Service string
	Generation      uint64 // of the snapshot; 0: the plan chooses
	Onto            string // id of the node that is to run the service; "": it stays
	TakeOver        bool   // what a node that is down has written may be given up; not with Onto
}

// RestoreMethod is how a restore is carried out.
type RestoreMethod string

// Methods of a restore.
const (
	RestoreInPlace      RestoreMethod = "in place"   // by the instance's agent alone
	RestoreByDeployment RestoreMethod = "deployment" // on a new timeline: users stop first, and a failure is rolled back
	RestoreByTakeOver   RestoreMethod = "take-over"
	RestoreByPromotion  RestoreMethod = "promotion"
)

// Safeguard says what becomes of the data that a restore replaces.
type Safeguard string

// Safeguards.
const (
	SavedFirst   Safeguard = "saved first"
	SavedAlready Safeguard = "saved already" // the service sleeps, and a snapshot has custody
	LeftOnHolder Safeguard = "left on holder"
	LostAlready  Safeguard = "lost already" // with a node that was removed
)

// RestorePlan is what a restore does. A dry run puts the same value into words.
type RestorePlan struct {
	Method   RestoreMethod
	Instance state.Instance // whose data are replaced: for the take-over of a carried database, its server
	Source   state.Snapshot // none in a promotion
	Present  Safeguard
	Stops    []string         // keys of the instances that use the data, and stop first
	Node     string           // that gets the data; "": the leader chooses
	LedBy    string           // the node that carries out the plan; "": the manager that was asked
	Holder   state.Node       // the node that is down
	Heir     state.Replica    // that a promotion chooses, or a take-over gives up
	With     []state.Snapshot // that other stores get in the same deployment
}

// Refusal says why a person's request about a state is not carried out.
type Refusal struct {
	Cause         RefusalCause
	Message, Hint string
}

func (r *Refusal) Error() string { return r.Message }

// RefusalCause is the class of a Refusal.
type RefusalCause int

// Causes of a refusal.
const (
	RefusedConflict RefusalCause = iota
	RefusedNotFound
	RefusedChanging // the instance is between two phases, so the request may be repeated
)

// PlanRestore decides how a request is carried out. Its error is a *Refusal.
func PlanRestore(s *state.State, req RestoreRequest) (RestorePlan, error) {
	r, err := StateInstance(s, req.System, req.Service)
	if err != nil {
		return RestorePlan{}, err
	}
	switch holder, stranded := strandedOn(s, r); {
	case req.Onto != "": // like any deployment, it waits for a node that is down, and starts what it changes
		return planReplacement(s, r, req)
	case stranded:
		return planTakeOver(s, r, holder, req)
	case req.TakeOver && req.Generation == 0 && s.Replication.At(r.DataKey()).Failure != "":
		return RestorePlan{}, &Refusal{Message: fmt.Sprintf("the primary of %s is failing, but its node is up, so a take-over does not apply", r.Service),
			Hint: fmt.Sprintf("To replace the primary with a replica: isonomia promote %s --system %s.", r.Service, r.System)}
	case req.TakeOver && req.Generation == 0: // the leader was first, or the node is back: a snapshot would undo newer writes
		return RestorePlan{}, &Refusal{Message: fmt.Sprintf("there is nothing to take over: the data of %s is not on a node that is down", r.Service),
			Hint: "See isonomia status --system " + r.System + "."}
	}
	if err := readyForRestore(s, r); err != nil {
		return RestorePlan{}, err
	}
	return planReplacement(s, r, req)
}

// readyForRestore refuses an instance whose data cannot be replaced where it is, as it is.
func readyForRestore(s *state.State, r state.Instance) error {
	staysAsleep := r.Phase == state.Sleeping && !needsDeployment(s, r)
	switch {
	case r.Halted != "" && !staysAsleep:
		return &Refusal{Message: fmt.Sprintf("%s was stopped by %s, and a restore would start it", r.Service, r.Halted),
			Hint: fmt.Sprintf("Start the service first: isonomia start %s --system %s. Or add --node %s, which starts the service, and the services that use it, with the restored data.", r.Service, r.System, s.NodeName(r.Node))}
	case r.Phase == state.Failed: // its data may be the cause
		return nil
	case r.IsJob() && r.Phase == state.Active:
		return &Refusal{Message: r.Service + " is a job that is running now", Hint: "Try again when the job has finished; see isonomia status."}
	}
	_, err := Custodian(s, r.System, r.Service)
	return err
}

// needsDeployment reports whether the agent of r cannot restore it alone. A server needs a new timeline, which ends the
// sync of its replicas.
func needsDeployment(s *state.State, r state.Instance) bool {
	_, _, stored := state.InStore(s, r)
	return stored || r.Replicates || r.Phase == state.Failed || len(s.UsersOf(r.InstanceSpec)) > 0
}

// planReplacement plans a restore that keeps the present data as a snapshot.
func planReplacement(s *state.State, r state.Instance, req RestoreRequest) (RestorePlan, error) {
	source, err := sourceOfRestore(s, r, req.Generation)
	if err != nil {
		return RestorePlan{}, err
	}
	if req.Generation == 0 && source.Kind() == state.SnapshotRoutine && r.Phase == state.Active {
		return RestorePlan{}, needsTarget(s, r)
	}
	p := RestorePlan{Method: RestoreByDeployment, Instance: r, Source: source, Present: SavedFirst, Node: r.Node}
	p.Stops = slices.DeleteFunc(s.UsersOf(r.InstanceSpec), func(key string) bool { return s.Instances.At(key).Rests() })
	if _, _, stored := state.InStore(s, r); stored {
		p.Present = SavedAlready
	}
	switch {
	case req.Onto != "":
		p.Node = req.Onto
	case !needsDeployment(s, r):
		p.Method, p.LedBy = RestoreInPlace, r.Node
	case s.Nodes.At(r.Node).Server: // a worker may not deploy
		p.LedBy = r.Node
	}
	return p, nil
}

// Compose returns the manifest of a restore by deployment: that of intent in, with the service on p.Node and the data of
// p.Source, if it has one. The model may place the service elsewhere all the same.
func (p RestorePlan) Compose(parse config.Parser, s *state.State, in state.Intent) (plan.Manifest, config.Diagnostics) {
	parsed, diags := plan.StoredModel(parse, s, in)
	if diags.HasErrors() {
		return plan.Manifest{}, diags
	}
	c := plan.Compose{State: s, System: in.System, Model: parsed, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: in.Scaled,
		Halt: map[string]bool{}}
	if p.Source.Generation != 0 {
		c.Returns = []state.Return{plan.ReturnTo(s, p.Source)}
	}
	for _, source := range p.With {
		c.Returns = append(c.Returns, plan.ReturnTo(s, source))
	}
	for _, r := range s.SystemInstances(in.System) {
		if r.Obsolete {
			continue
		}
		if r.Halted != "" && p.Instance.Halted == "" { // new data give the users new keys, which would start them
			c.Halt[r.Service] = true
		}
		goesAlong := r.Carrier == p.Instance.CustodyKey() || r.Mirrored && p.Instance.Mirrored
		if (r.Service == p.Instance.Service || goesAlong) && r.Node != p.Node {
			r.Node, r.Spec.Ports = p.Node, nil // its numbers there are others
		}
		c.Prefer = append(c.Prefer, r.InstanceSpec)
	}
	return c.Run()
}

// Recorded compares the catalogues before and after a restore by deployment. It returns the generations of the replaced data,
// 0 if those were missing or the same, and of the restored data.
func (p RestorePlan) Recorded(before, after *state.State) (replaced, restored uint64) {
	for _, x := range after.ComponentSnapshots(p.Instance.CustodyKey()) {
		old, known := before.Snapshots.Get(x.Key())
		if untouched := known && old.At.Equal(x.At); untouched || x.IsChain() { // saving unchanged data only renews a time
			continue
		}
		if x.ID == p.Source.ID {
			restored = x.Generation
		} else if x.Timeline == before.Custody.At(x.CustodyKey()).Timeline {
			replaced = x.Generation
		}
	}
	return replaced, restored
}
