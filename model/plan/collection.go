package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Collection is what a person asks gc to do with snapshots.
type Collection struct {
	System   string
	Services []string // empty: all
	Keep     *int     // nil: all stay
	Strays   bool
	// Ending has the components whose last files this run deletes. It is for a plan: afterwards they have no custody.
	Ending []string
}

func (c Collection) concerns(service string) bool {
	return len(c.Services) == 0 || slices.Contains(c.Services, service)
}

// dropsAll reports whether the person gives up all snapshots of what is not deployed.
func (c Collection) dropsAll() bool { return c.Keep != nil && *c.Keep == 0 }

// Erases reports whether no snapshot of a component stays, not even one that this run takes. Those of a former name are the
// history of data that go on, unless the person names it.
func (c Collection) Erases(s *state.State, component string) bool {
	_, service, _ := state.SplitCustodyKey(component)
	goesOn := func(name string) bool {
		keepsFiles := s.Custody.Has(name) && !slices.Contains(c.Ending, name)
		return keepsFiles || isDeployed(s, name)
	}
	if !c.dropsAll() || !c.concerns(service) || goesOn(component) {
		return false
	}
	isNamed := len(c.Services) > 0
	return isNamed || !slices.ContainsFunc(s.FormerNames(component), goesOn)
}

func isDeployed(s *state.State, component string) bool {
	system, service, _ := state.SplitCustodyKey(component)
	return len(s.ServiceInstances(system, service)) > 0
}

// Forgets returns the components whose data the person asks to delete, and that no node has: they were lost with a node, or
// are only a snapshot since their node left.
func (c Collection) Forgets(s *state.State) (components []string) {
	for component := range s.Custody.Refs(c.System + "/") {
		_, service, _ := state.SplitCustodyKey(component)
		asked := c.concerns(service) && (c.dropsAll() || len(c.Services) > 0)
		ends := asked && s.IsLost(component) || c.concerns(service) && s.IsOnlyStored(component)
		if ends && !isDeployed(s, component) && !s.AwaitsConversion(component) {
			components = append(components, component)
		}
	}
	return components
}

// Snapshots returns those that go. before is the State in which the run began: nobody has seen the strays that it has saved.
func (c Collection) Snapshots(s, before *state.State) (dropped []state.Snapshot) {
	var surplus []string
	if c.Keep != nil {
		surplus = Surplus(s, c.System, func(string) state.StatePolicy { return state.StatePolicy{Keep: *c.Keep} })
	}
	for key, snap := range s.Snapshots.Prefix(c.System + "/") {
		component := snap.CustodyKey()
		isSeenStray := c.Strays && snap.Kind().IsStray() && before.Snapshots.Has(key) && !s.Custody.At(component).Restores(snap) && !HasLostWrites(s, snap)
		isTrimmed := slices.Contains(surplus, key) && (!c.dropsAll() || isDeployed(s, component))
		if c.concerns(snap.Service) && (isSeenStray || isTrimmed || c.Erases(s, component)) {
			dropped = append(dropped, snap)
		}
	}
	return dropped
}

// HasLostWrites reports whether a stray is what an open problem is about. Nobody may have looked at it yet, so --strays spares it.
func HasLostWrites(s *state.State, snap state.Snapshot) bool {
	isSavedIn := func(l state.Loss) bool { return l.Stray == snap.Generation }
	isAtIssue := s.IsLost(snap.CustodyKey()) || slices.ContainsFunc(s.LossesOf(snap.CustodyKey()), isSavedIn)
	return snap.Kind() == state.SnapshotSalvaged && isAtIssue
}
