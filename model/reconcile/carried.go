package reconcile

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// KeepsOpen reports whether a database inside a managed server (its carrier) stays open to clients when its instance r stops, other than for a dump
// or restore. It does if r stops only because its server or node does.
func KeepsOpen(s *state.State, r state.InstanceSpec) bool {
	self, exists := s.Instances.Get(r.Key)
	if !exists || !s.CarrierIsWith(r) || !self.Obsolete && self.Halted == "" {
		return true
	}
	return slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		return !o.Obsolete && o.Halted == "" && o.Carrier == r.Carrier && (o.Spec.Package == r.Spec.Package || o.Phase == state.Starting || o.Phase == state.Active)
	})
}

// GarbageCopy is like plan.Garbage, but for the one copy of a service's data that r describes. A node can have two copies after the data has moved
// into or out of a database server or mirror.
func GarbageCopy(s *state.State, r state.InstanceSpec) (why string, last bool) {
	held, known := s.Custody.Get(r.CustodyKey())
	needs := func(o state.Instance) bool {
		return o.Container == r.Container && o.Carrier == r.Carrier && (o.Node == r.Node || r.Carrier != "")
	}
	isDeployed := func(component string) bool {
		_, service, _ := state.SplitCustodyKey(component)
		return len(s.ServiceInstances(r.System, service)) > 0
	}
	switch {
	case s.IsLost(r.CustodyKey()) && (r.Carrier == "" || r.OnMirror() && s.CarrierIsWith(r)):
		return "an old copy of data that was lost with node " + s.NodeName(held.LostWith), false
	case held.Node == r.Node && slices.ContainsFunc(s.Carried(r.CustodyKey()), isDeployed): // a deployed database is still stored in this server
		return "", false
	case r.Carrier != "" && !s.CarrierIsWith(r), slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), needs):
		return "", false
	case !known || held.Carrier == r.Carrier:
		return snapshots.Garbage(s, r.Node, r.System, r.Service, r.Container)
	case held.Node == "": // the data is in transit, and the move may still fail
		return "", false
	case (r.OnMirror() || state.IsMirror(held.Carrier)) && isDeploying(s, r.System): // keep the old copy of the data until the deployment shows that the new copy works
		return "", false
	case r.OnMirror():
		return "the service's data has been moved off the mirror, so this copy is outdated", false
	case state.IsMirror(held.Carrier):
		return "the service's data is on the mirror now, so this copy is outdated", false
	}
	return fmt.Sprintf("the service's data is now in another database server, on %s", s.NodeName(held.Node)), false
}

func isDeploying(s *state.State, system string) bool {
	sys := s.Systems.At(system)
	in, _ := s.Intent(system, sys.Intent)
	return sys.Settled != sys.Intent && in.Outcome == state.Running
}
