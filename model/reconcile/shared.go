package reconcile

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Serves reports whether an instance may be sent its service's connections. That includes a lost instance, because its process may still run, which
// State cannot record without a quorum.
func Serves(r state.Instance) bool {
	mayRun := (r.Phase == state.Lost || r.ServedIn != 0) && !r.Obsolete && r.Halted == "" || r.IsDisplaced() && !r.Exclusive
	return r.Answers() || mayRun
}

// ServesShared reports whether an instance may be sent the connections of its shared port with the given name.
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

// Expected reports whether connections to a shared port should wait for an instance. They are refused instead if the service was stopped, or has
// failed permanently.
func Expected(s *state.State, port state.Reservation) bool {
	return slices.ContainsFunc(s.ServiceInstances(port.System, port.Service), func(r state.Instance) bool { return keepsAddress(s, r) })
}

// Relays reports whether a node forwards the connections of a shared or former port to other nodes. It also does so while a Floating instance is
// leaving the node or is being prepared on it; the relay is then the address's last fallback.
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
	if leaves && arrives { // the instance is replaced on this node: two such nodes could forward a connection in a loop
		return false
	}
	return slices.ContainsFunc(Upstreams(s, port), func(r state.Instance) bool { return r.Node != node })
}

// TakenOver reports whether an exclusive service was moved away from an unreachable node. Its process may still run there, so its clients must be
// disconnected.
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
