package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Hidden returns a test for alerts whose problems are not in the list: might the problem still be there, unseen? A
// node that says nothing also reports no trouble.
func Hidden(s *state.State, seen Observations) func(state.Alert) bool {
	members, clocksDiffer := map[string]string{}, false // ids by name
	for id, n := range s.Nodes.Refs("") {
		if !n.Left && !n.Removed {
			members[n.Name] = id
			clocksDiffer = clocksDiffer || seen.Nodes[id].ClockOffset.Abs() > maxClockOffset
		}
	}
	silent := func(id string) bool {
		n := s.Nodes.At(id)
		return n.Down || n.Away > 0 || seen.Nodes[id].Silent || seen.Unheard[id]
	}
	return func(a state.Alert) bool {
		id, member := members[a.Node]
		switch {
		case a.Node != "" && !member:
			return false
		case Code(a.Code) == ClockOffset && id == seen.Self: // it finds the clocks of the others wrong
			return clocksDiffer
		case a.Service == "" || Code(a.Code) == PortUnanswered:
			return member && silent(id)
		}
		return slices.ContainsFunc(s.ServiceInstances(a.System, a.Service), func(r state.Instance) bool {
			if member {
				return !r.Obsolete && r.Node == id && silent(id)
			}
			return !s.Nodes.At(r.Node).Down && silent(r.Node) // such an instance counts as serving
		})
	}
}
