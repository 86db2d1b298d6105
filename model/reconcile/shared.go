package reconcile

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Serves reports whether an instance may get the connections for its service. The process of a lost instance may still run,
// and without a quorum State cannot learn that it does.
func Serves(r state.Instance) bool {
	mayRun := (r.Phase == state.Lost || r.ServedIn != 0) && !r.Obsolete && r.Halted == "" || r.IsDisplaced() && !r.Exclusive
	return r.Answers() || mayRun
}

// ServesShared reports whether an instance may get the connections of its shared port of that name.
func ServesShared(r state.Instance, port string) bool {
	_, has := r.Spec.Ports[port]
	return has && r.Spec.Scopes[port] == state.PortShared && Serves(r)
}

// Upstreams returns the instances, on all nodes, that may get the connections of a shared port, or of a plan.FormerPort.
func Upstreams(s *state.State, port state.Reservation) []state.Instance {
	var all []state.Instance
	for _, r := range s.ServiceInstances(port.System, port.Service) {
		serves := ServesShared(r, port.Name) || port.Scope == state.PortFixed && Serves(r)
		if serves && r.Spec.Ports[port.Name] == port.Number {
			all = append(all, r)
		}
	}
	return all
}

// Expected reports whether the connections of a shared port should wait for an instance. They are refused if the
// service was stopped, or has failed for good.
func Expected(s *state.State, port state.Reservation) bool {
	return slices.ContainsFunc(s.ServiceInstances(port.System, port.Service), func(r state.Instance) bool { return keepsAddress(s, r) })
}

// Relays reports whether a node passes the connections of a shared or former port to other nodes. It also does while a Floating
// instance leaves it, or is being prepared on it: the relay is then the last target of the address.
func Relays(s *state.State, node string, port state.Reservation) bool {
	if !s.Nodes.At(node).Accepts(port.System) {
		return false
	}
	leaves, arrives := false, false
	for _, r := range s.ServiceInstances(port.System, port.Service) {
		switch {
		case r.Node != node, r.Obsolete && r.Phase.Gone() && r.Phase != state.Lost:
		case !r.Spec.Floating:
			return false
		case r.Obsolete:
			leaves = true
		case r.ServedIn != 0:
			return false
		case r.Phase == state.Planned, r.Phase == state.Prepared, r.Phase == state.Failed:
			arrives = true
		default:
			return false
		}
	}
	if leaves && arrives { // replaced in place: two such nodes could pass a connection back and forth
		return false
	}
	return slices.ContainsFunc(Upstreams(s, port), func(r state.Instance) bool { return r.Node != node })
}

// TakenOver reports whether an exclusive service was taken from a node that could not be told. Its process may still
// run there, and must lose its clients.
func TakenOver(s *state.State, was state.InstanceSpec) bool {
	if !was.Exclusive || s.IsMember(was.Node) && !s.Nodes.At(was.Node).Down {
		return false
	}
	listed, succeeded := false, false
	for _, r := range s.ServiceInstances(was.System, was.Service) {
		if r.Node == was.Node && !r.Obsolete {
			return false
		}
		listed = listed || r.Node == was.Node
		succeeded = succeeded || r.Node != was.Node && r.Phase.Alive()
	}
	return !listed || succeeded
}
