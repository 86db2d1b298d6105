package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// supersedingProblemCodes maps a problem code to the codes that can replace it in the list of problems although nothing has improved.
var supersedingProblemCodes = map[Code][]Code{
	InstanceUnhealthy:  {InstanceCrashing, InstanceFailed},
	InstanceCrashing:   {InstanceUnhealthy, InstanceFailed},
	InstanceFailed:     {InstanceUnhealthy, InstanceCrashing},
	InstancesMissing:   {ServiceUnavailable, ServiceWaiting},
	ServiceUnavailable: {ServiceWaiting},
	ServiceWaiting:     {ServiceUnavailable},
	SnapshotOverdue:    {SnapshotFailing},
	SnapshotFailing:    {SnapshotOverdue},
	SnapshotUntried:    {SnapshotBad},
	BackupFailing:      {RemoteReadOnly},
	ReplicasMissing:    {Unprotected, WritesBlocked, PrimaryFailing, ServiceUnavailable, ServiceWaiting},
	Unprotected:        {WritesBlocked, PrimaryFailing, ServiceUnavailable, ServiceWaiting},
	WritesBlocked:      {PrimaryFailing, ServiceUnavailable, ServiceWaiting},
	DrillOverdue:       {DrillUntried},
	SiteSlow:           {RequestsFailing},

	CertificateExpiring: {CertificateExpired},
}

// Hidden returns a function that reports whether an alert's problem may still exist although it is missing from present. For example, a node that
// does not answer cannot report its problems.
func Hidden(s *state.State, seen Observations, present []state.Alert) func(state.Alert) bool {
	listed := map[[5]string]bool{}
	key := func(code string, a state.Alert) [5]string {
		return [...]string{code, a.System, a.Service, a.Node, a.Subject}
	}
	for _, a := range present {
		listed[key(a.Code, a)] = true
	}
	members, clocksDiffer := map[string]string{}, false // members maps node names to ids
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
		case slices.ContainsFunc(supersedingProblemCodes[Code(a.Code)], func(other Code) bool { return listed[key(string(other), a)] }):
			return true
		case a.Node != "" && !member:
			return false
		case Code(a.Code) == ClockOffset && id == seen.Self: // a node with a wrong clock sees the other nodes' clocks as wrong
			return clocksDiffer
		case Code(a.Code) == HostUnreachable: // HostUnreachable is derived from the replicated State, so a node that does not answer cannot hide it
			return false
		case Code(a.Code) == PortClosed && seen.Visits.Doors.InDoubt(), Code(a.Code) == RedirectLoop && seen.Visits.Loops.InDoubt():
			return true
		case (Code(a.Code) == RequestsFailing || Code(a.Code) == SiteSlow) && lacksRequestCounts(s, seen, a.System):
			return true
		case a.Service == "" || Code(a.Code) == PortUnanswered:
			return member && silent(id)
		}
		return slices.ContainsFunc(s.ServiceInstances(a.System, a.Service), func(r state.Instance) bool {
			if member {
				return !r.Obsolete && r.Node == id && silent(id)
			}
			return !s.Nodes.At(r.Node).Down && silent(r.Node) // an instance counts as serving while its node does not answer but is not marked down, so its problem may be hidden
		})
	}
}

// lacksRequestCounts reports whether one of the system's ingress nodes is up but has not reported its request counts.
func lacksRequestCounts(s *state.State, seen Observations, system string) bool {
	for id := range seen.Unheard {
		n := s.Nodes.At(id)
		if !n.Down && slices.ContainsFunc(s.Systems.At(system).Ingresses(), func(in state.Ingress) bool { return n.Serves(system, in) }) {
			return true
		}
	}
	return false
}
