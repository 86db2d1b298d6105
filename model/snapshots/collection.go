package snapshots

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Collection holds the options of isonomia gc that select which data and snapshots are deleted.
type Collection struct {
	System   string
	Services []string // empty selects all services
	Keep     *int     // how many snapshots to keep; nil keeps all
	Strays   bool
	// Undeployed says that the command is not gc, but one that deletes the data of Services, such as down --volumes.
	Undeployed bool
	// Ending lists the components whose last files this gc run will delete, so that a preview can treat them as already gone.
	Ending []string
}

func (c Collection) selectsService(service string) bool {
	return len(c.Services) == 0 || slices.Contains(c.Services, service)
}

func (c Collection) deletesAllUndeployedSnapshots() bool { return c.Keep != nil && *c.Keep == 0 }

// NamesData reports whether the command asks for the deletion of the very data of its services. It does not if it names them only to choose among
// their snapshots.
func (c Collection) NamesData() bool {
	return c.Undeployed || len(c.Services) > 0 && (c.deletesAllUndeployedSnapshots() || c.Keep == nil && !c.Strays)
}

// AwaitsDeployment reports whether the unused files that r describes are those on which the next deployment of the system's last files would start.
// Only a command that NamesData deletes them. last is that of Garbage.
func AwaitsDeployment(s *state.State, r state.InstanceSpec, last bool) bool {
	record, _ := s.DataRecordOf(r.System, r.Service)
	wasUnmanagedHere := func(o state.InstanceSpec) bool { return !o.Managed && o.Node == r.Node && o.Container == r.Container }
	return (last || slices.ContainsFunc(record.Last, wasUnmanagedHere)) && s.MayBeDeployedAgain(r.CustodyKey())
}

// HasUndeployedData reports whether a service that is not deployed has left data.
func HasUndeployedData(s *state.State, system, service string) bool {
	record, _ := s.DataRecordOf(system, service)
	for component := range s.Custody.Refs(state.CustodyKey(system, service, "")) {
		return !isDeployed(s, component)
	}
	return slices.ContainsFunc(record.Last, func(r state.InstanceSpec) bool { return !r.Managed && types.Of(r.Spec.Type).Stateful })
}

// Erases reports whether gc deletes every snapshot of a component, even one that this run takes. Snapshots under the former name of data that is
// still in use are kept, unless the user names that service.
func (c Collection) Erases(s *state.State, component string) bool {
	_, service, _ := state.SplitCustodyKey(component)
	goesOn := func(name string) bool {
		keepsFiles := s.Custody.Has(name) && !slices.Contains(c.Ending, name)
		return keepsFiles || isDeployed(s, name)
	}
	if !c.deletesAllUndeployedSnapshots() || !c.selectsService(service) || goesOn(component) {
		return false
	}
	isNamed := len(c.Services) > 0
	return isNamed || !slices.ContainsFunc(s.FormerNames(component), goesOn)
}

func isDeployed(s *state.State, component string) bool {
	system, service, _ := state.SplitCustodyKey(component)
	return len(s.ServiceInstances(system, service)) > 0
}

// Forgets returns the components that gc removes from State although no node has their files: the data was lost with a node, or exists only as a
// snapshot since its node left.
func (c Collection) Forgets(s *state.State) (components []string) {
	for component := range s.Custody.Refs(c.System + "/") {
		_, service, _ := state.SplitCustodyKey(component)
		asked := c.selectsService(service) && (c.deletesAllUndeployedSnapshots() || len(c.Services) > 0)
		ends := asked && s.IsLost(component) || c.selectsService(service) && s.IsOnlyStored(component)
		isSpared := !c.NamesData() && s.MayBeDeployedAgain(component)
		if ends && !isSpared && !isDeployed(s, component) && !s.AwaitsConversion(component) {
			components = append(components, component)
		}
	}
	return components
}

// Snapshots returns the snapshots that gc deletes. before is the State at the start of the run. Stray snapshots that the run itself has saved are
// kept, because the user has not seen them yet.
func (c Collection) Snapshots(s, before *state.State) (dropped []state.Snapshot) {
	var surplus []string
	if c.Keep != nil {
		surplus = Surplus(s, c.System, func(string) state.StatePolicy { return state.StatePolicy{Keep: *c.Keep} })
	}
	for key, snap := range s.Snapshots.Prefix(c.System + "/") {
		component := snap.CustodyKey()
		isSeenStray := c.Strays && snap.Kind().IsStray() && before.Snapshots.Has(key) && !s.Custody.At(component).Restores(snap) && !HasLostWrites(s, snap)
		isTrimmed := slices.Contains(surplus, key) && (!c.deletesAllUndeployedSnapshots() || isDeployed(s, component))
		if c.selectsService(snap.Service) && (isSeenStray || isTrimmed || c.Erases(s, component)) {
			dropped = append(dropped, snap)
		}
	}
	return dropped
}

// HasLostWrites reports whether a stray snapshot holds the data that an open data-loss problem refers to. gc --strays keeps such a snapshot.
func HasLostWrites(s *state.State, snap state.Snapshot) bool {
	isSavedIn := func(l state.Loss) bool { return l.Stray == snap.Generation }
	isAtIssue := s.IsLost(snap.CustodyKey()) || slices.ContainsFunc(s.LossesOf(snap.CustodyKey()), isSavedIn)
	return snap.Kind() == state.SnapshotSalvaged && isAtIssue
}
