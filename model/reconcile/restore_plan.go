package reconcile

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// RestoreRequest is a user's request to replace a service's data with a snapshot. Data from another system, a backup or a point in time is first
// turned into a snapshot of the service.
type RestoreRequest struct {
	System, Service string
	Generation      uint64 // the snapshot's number; 0 lets the plan choose
	Onto            string // id of the node that is to run the service; empty to keep the node
	TakeOver        bool   // allows losing the writes of a node that is down; not valid with Onto
}

// RestoreMethod is how a restore is carried out.
type RestoreMethod string

// The values of RestoreMethod.
const (
	RestoreByDeployment RestoreMethod = "deployment" // a deployment restores it: dependents stop first, the data starts a new timeline, and a failure is rolled back
	RestoreByTakeOver   RestoreMethod = "take-over"
	RestoreByPromotion  RestoreMethod = "promotion"
)

// Safeguard says what happens to the data that a restore replaces.
type Safeguard string

// What happens to the data that a restore replaces.
const (
	SavedFirst   Safeguard = "saved first"
	SavedAlready Safeguard = "saved already" // the service is asleep, and its data is already stored as a snapshot
	LeftOnHolder Safeguard = "left on holder"
	LostAlready  Safeguard = "lost already" // the data was lost with a removed node
)

// RestorePlan describes what a restore will do. A dry run shows the same plan to the user.
type RestorePlan struct {
	Method   RestoreMethod
	Instance state.Instance // the instance whose data is replaced; in the take-over of a database, its server
	Source   state.Snapshot // the snapshot to restore; zero in a promotion
	Present  Safeguard
	Stops    []string         // keys of the instances that use the data, and must stop first
	Node     string           // the node that gets the data; empty lets the leader choose
	LedBy    string           // the node that carries out the plan; empty for the manager that got the request
	Holder   state.Node       // the node that has the newest data and is down
	Heir     state.Replica    // the replica that a promotion chooses, or that a take-over gives up
	With     []state.Snapshot // snapshots restored to other volumes and databases in the same deployment
}

// Refusal is the error that explains why a user's request about a service's data, such as a restore, is not carried out.
type Refusal struct {
	Cause         RefusalCause
	Message, Hint string
}

func (r *Refusal) Error() string { return r.Message }

// RefusalCause is the class of a Refusal.
type RefusalCause int

// The values of RefusalCause.
const (
	RefusedConflict RefusalCause = iota
	RefusedNotFound
	RefusedChanging // the instance is starting or stopping, so a retry may succeed
)

// PlanRestore decides how to carry out a user's restore request. Its error is a *Refusal.
func PlanRestore(s *state.State, req RestoreRequest) (RestorePlan, error) {
	r, err := StateInstance(s, req.System, req.Service)
	if standIn, stranded := strandedUndeployed(s, req.System, req.Service); stranded && req.Onto == "" {
		r = standIn
	} else if err != nil {
		return RestorePlan{}, err
	}
	switch holder, stranded := nodeWithUnreachableData(s, r); {
	case req.Onto != "": // a restore onto a given node is a normal deployment: it waits for a node that is down, and starts the services it changes
		return planRestoreKeepingOldData(s, r, req)
	case stranded:
		return planTakeOver(s, r, holder, req)
	case req.TakeOver && req.Generation == 0 && s.Replication.At(r.DataKey()).Failure != "":
		return RestorePlan{}, &Refusal{Message: fmt.Sprintf("the primary of %s is failing, but its node is up, so a take-over does not apply", r.Service),
			Hint: fmt.Sprintf("To replace the primary with a replica: isonomia promote %s --system %s.", r.Service, r.System)}
	case req.TakeOver && req.Generation == 0: // an automatic take-over came first, or the node is back: a restore would lose newer writes
		return RestorePlan{}, &Refusal{Message: fmt.Sprintf("there is nothing to take over: the data of %s is not on a node that is down", r.Service),
			Hint: "See isonomia status --system " + r.System + "."}
	}
	if err := checkReadyForRestore(s, r); err != nil {
		return RestorePlan{}, err
	}
	return planRestoreKeepingOldData(s, r, req)
}

// checkReadyForRestore returns a *Refusal if the instance's data cannot be replaced on its current node, in its current phase.
func checkReadyForRestore(s *state.State, r state.Instance) error {
	switch {
	case r.Halted != "":
		return &Refusal{Message: fmt.Sprintf("%s was stopped by %s, and a restore would start it", r.Service, r.Halted),
			Hint: fmt.Sprintf("Start the service first: isonomia start %s --system %s. Or add --node %s, which starts the service, and the services that use it, with the restored data.", r.Service, r.System, s.NodeName(r.Node))}
	case r.Phase == state.Failed: // a failed instance may be restored, because bad data may be why it has failed
		return nil
	case r.IsJob() && r.Phase == state.Active:
		return &Refusal{Message: r.Service + " is a job that is running now", Hint: "Try again when the job has finished; see isonomia status."}
	}
	_, err := Custodian(s, r.System, r.Service)
	return err
}

// planRestoreKeepingOldData plans a restore that keeps the current data as a snapshot.
func planRestoreKeepingOldData(s *state.State, r state.Instance, req RestoreRequest) (RestorePlan, error) {
	source, err := chooseSnapshotToRestore(s, r, req.Generation)
	if err != nil {
		return RestorePlan{}, err
	}
	if req.Generation == 0 && source.Kind() == state.SnapshotRoutine && r.Phase == state.Active {
		return RestorePlan{}, pointInTimeRequiredError(s, r)
	}
	if req.Onto == "" {
		if err := CheckHostPathRestore(s, r.InstanceSpec); err != nil {
			return RestorePlan{}, err
		}
	}
	p := RestorePlan{Method: RestoreByDeployment, Instance: r, Source: source, Present: SavedFirst, Node: r.Node}
	p.Stops = slices.DeleteFunc(s.UsersOf(r.InstanceSpec), func(key string) bool { return s.Instances.At(key).Rests() })
	if _, _, stored := state.InStore(s, r); stored {
		p.Present = SavedAlready
	}
	switch {
	case req.Onto != "":
		p.Node = req.Onto
	case s.Nodes.At(r.Node).Server: // only a manager may lead the restore, because workers may not deploy
		p.LedBy = r.Node
	}
	return p, nil
}

// Compose returns the manifest for a restore by deployment: that of the intent in, with the service on p.Node and, if set, the data of p.Source. The
// model's placement rules may still put the service on another node.
func (p RestorePlan) Compose(parse config.Parser, s *state.State, in state.Intent) (diff.Manifest, config.Diagnostics) {
	parsed, diags := plan.StoredModel(parse, s, in)
	if diags.HasErrors() {
		return diff.Manifest{}, diags
	}
	c := plan.Compose{State: s, System: in.System, Model: parsed, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: in.Scaled,
		Halt: map[string]bool{}}
	if p.Source.Generation != 0 {
		c.Returns = []state.Return{timelines.ReturnTo(s, p.Source)}
	}
	for _, source := range p.With {
		c.Returns = append(c.Returns, timelines.ReturnTo(s, source))
	}
	for _, r := range s.SystemInstances(in.System) {
		if r.Obsolete {
			continue
		}
		if r.Halted != "" && p.Instance.Halted == "" { // keep stopped services stopped: new data changes their instance keys, which would start them
			c.Halt[r.Service] = true
		}
		goesAlong := r.Carrier == p.Instance.CustodyKey() || r.Mirrored && p.Instance.Mirrored
		if (r.Service == p.Instance.Service || goesAlong) && r.Node != p.Node {
			r.Node, r.Spec.Ports = p.Node, nil // the new node assigns its own port numbers
		}
		c.Prefer = append(c.Prefer, r.InstanceSpec)
	}
	return c.Run()
}

// Recorded compares the snapshots before and after a restore by deployment. It returns the snapshot numbers of the replaced data (0 if there was
// none, or it was identical) and of the restored data.
func (p RestorePlan) Recorded(before, after *state.State) (replaced, restored uint64) {
	for _, x := range after.ComponentSnapshots(p.Instance.CustodyKey()) {
		old, known := before.Snapshots.Get(x.Key())
		if untouched := known && old.At.Equal(x.At); untouched || x.IsChain() { // compare times too: saving unchanged data only updates an existing snapshot's time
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
