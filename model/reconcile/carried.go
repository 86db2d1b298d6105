package reconcile

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// KeepsOpen reports whether a carried database stays open when instance r stops, other than for a dump or a restore. It does if
// only its server or its node makes it stop.
func KeepsOpen(s *state.State, r state.InstanceSpec) bool {
	self, exists := s.Instances.Get(r.Key)
	if !exists || !s.CarrierIsWith(r) || !self.Obsolete && self.Halted == "" {
		return true
	}
	return slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool {
		return !o.Obsolete && o.Halted == "" && o.Carrier == r.Carrier && (o.Spec.Package == r.Spec.Package || o.Phase == state.Starting || o.Phase == state.Active)
	})
}

// GarbageCopy is plan.Garbage for the copy of a state that r describes. A node has two after a move into or out of a carrier.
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
	case held.Node == r.Node && slices.ContainsFunc(s.Carried(r.CustodyKey()), isDeployed): // a database has yet to leave this server
		return "", false
	case r.Carrier != "" && !s.CarrierIsWith(r), slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), needs):
		return "", false
	case !known || held.Carrier == r.Carrier:
		return plan.Garbage(s, r.Node, r.System, r.Service, r.Container)
	case held.Node == "": // the move may yet fail
		return "", false
	case (r.OnMirror() || state.IsMirror(held.Carrier)) && isDeploying(s, r.System): // the new copy may not serve yet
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
