package plan

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// WantedHolders returns the nodes that should hold a snapshot: those that do and are up, as many as the policy wants. If these
// are too few, others follow: managers first, and of other zones first, then by rendezvous. The holder of a copy can read it, and
// managers can anyway. A worker could say that it is alone in its zone.
func WantedHolders(s *state.State, snap state.Snapshot) []string {
	copies := s.Policy(snap.System, snap.Service).Copies
	var wanted []string
	zones := map[string]bool{}
	take := func(id string) {
		wanted = append(wanted, id)
		zones[s.Nodes.At(id).Zone()] = true
	}
	usable := func(id string) bool {
		n, ok := s.Nodes.Get(id)
		return ok && n.Takes()
	}
	holds := func(id string) bool { return slices.Contains(snap.Holders, id) }
	for _, id := range snap.Holders {
		if usable(id) {
			take(id)
		}
	}
	if len(wanted) >= copies {
		return wanted
	}
	var rest []string
	for id := range s.Nodes.All() {
		if usable(id) && s.Nodes.At(id).Sick == "" && !holds(id) {
			rest = append(rest, id)
		}
	}
	slices.SortFunc(rest, func(a, b string) int { return strings.Compare(rendezvous(snap.ID, a), rendezvous(snap.ID, b)) })
	for _, role := range []string{state.RoleManager, state.RoleWorker} {
		for _, otherZone := range []bool{true, false} {
			for _, id := range rest {
				n := s.Nodes.At(id)
				if len(wanted) < copies && n.Role() == role && !slices.Contains(wanted, id) && (!otherZone || !zones[n.Zone()]) {
					take(id)
				}
			}
		}
	}
	return wanted
}

// Hosts reports whether a node has the state of a component, or is to have it.
func Hosts(s *state.State, node, component string) bool {
	system, service, container := state.SplitCustodyKey(component)
	return s.Custody.At(component).Node == node ||
		slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Node == node && r.Container == container })
}

// MayHold reports whether a node has a reason to hold a snapshot, other than its own word that it does.
func MayHold(s *state.State, node string, snap state.Snapshot) bool {
	snap.Holders = slices.DeleteFunc(slices.Clone(snap.Holders), func(id string) bool { return id == node })
	return Hosts(s, node, state.CustodyKey(snap.System, snap.Service, snap.Container)) || slices.Contains(WantedHolders(s, snap), node)
}

// Garbage returns why the state of a component that lies on a node is wanted no more, and whether it is the only one. The state
// of an undeployed service is the only one; a copy that a move left behind is not. why is "" for a state that must stay.
func Garbage(s *state.State, node, system, service, container string) (why string, last bool) {
	instances := s.ServiceInstances(system, service)
	for _, r := range instances {
		if r.Node == node && r.Container == container {
			return "", false
		}
	}
	c, held := s.Custody.Get(state.CustodyKey(system, service, container))
	switch {
	case !held:
		return "nothing knows of it any more", false
	case c.Node != node && c.From != node && c.Node != "":
		return fmt.Sprintf("its state is on %s now", s.NodeName(c.Node)), false
	case c.Node != node && c.From != node: // on its way from elsewhere
		return "its state goes elsewhere", false
	case len(instances) > 0:
		return "", false // it is to be saved, or what it was is needed if the move fails
	}
	return "it is not deployed", true
}

// rendezvous ranks a node for a service: the same on every machine, spread evenly, stable when nodes come and go.
func rendezvous(service, node string) string {
	sum := sha256.Sum256([]byte(service + "\x00" + node))
	return string(sum[:8])
}
