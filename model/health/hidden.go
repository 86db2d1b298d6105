package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// displacedBy has the codes that take the place of another one in the list, without anything having become better.
var displacedBy = map[Code][]Code{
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

// Hidden returns a test for alerts whose problems are not in present: might the problem still be there, unseen? A
// node that says nothing also reports no trouble.
func Hidden(s *state.State, seen Observations, present []state.Alert) func(state.Alert) bool {
	listed := map[[5]string]bool{}
	key := func(code string, a state.Alert) [5]string {
		return [...]string{code, a.System, a.Service, a.Node, a.Subject}
	}
	for _, a := range present {
		listed[key(a.Code, a)] = true
	}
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
		case slices.ContainsFunc(displacedBy[Code(a.Code)], func(other Code) bool { return listed[key(string(other), a)] }):
			return true
		case a.Node != "" && !member:
			return false
		case Code(a.Code) == ClockOffset && id == seen.Self: // it finds the clocks of the others wrong
			return clocksDiffer
		case Code(a.Code) == HostUnreachable: // State tells of it, and not its node
			return false
		case Code(a.Code) == PortClosed && seen.Visits.Doors.InDoubt(), Code(a.Code) == RedirectLoop && seen.Visits.Loops.InDoubt():
			return true
		case (Code(a.Code) == RequestsFailing || Code(a.Code) == SiteSlow) && lacksRequests(s, seen, a.System):
			return true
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

// lacksRequests reports whether a node that is up and lets visitors in to a system has not said how they fare.
func lacksRequests(s *state.State, seen Observations, system string) bool {
	for id := range seen.Unheard {
		n := s.Nodes.At(id)
		if !n.Down && slices.ContainsFunc(s.Systems.At(system).Ingresses(), func(in state.Ingress) bool { return n.Serves(system, in) }) {
			return true
		}
	}
	return false
}
