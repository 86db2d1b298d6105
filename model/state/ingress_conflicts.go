package state

import (
	"fmt"
	"slices"
)

// IngressConflict describes an ingress whose host name belongs to another system, or whose port is reserved by a service.
type IngressConflict struct {
	System, Ingress string
	// Host is the host name that the system Owner already uses. It is empty if the conflict is about Port.
	Host, Owner string
	Port        Reservation
}

// Describe returns a message for the user that explains the conflict.
func (c IngressConflict) Describe(s *State) string {
	if c.Host == AnyHost {
		return fmt.Sprintf("only one system of a cluster can have approve_hosts, and system %s has it", c.Owner)
	} else if c.Host != "" {
		return fmt.Sprintf("host %s belongs to system %s", c.Host, c.Owner)
	}
	where := "every node"
	if c.Port.Node != "" {
		where = s.NodeName(c.Port.Node)
	}
	return fmt.Sprintf("ingress %s of system %s and service %s of system %s both need port %d on %s", c.Ingress, c.System, c.Port.Service, c.Port.System, c.Port.Number, where)
}

// HostOwner returns the system that has claimed exactly this host name, or "" if none has.
func (s *State) HostOwner(host string) string {
	for name, sys := range s.Systems.All() {
		if _, claims := slices.BinarySearch(sys.ingressRecord().Claimed, host); claims {
			return name
		}
	}
	return ""
}

// FindIngressConflict returns a host name or port conflict that deploying the wanted ingresses, with the given port reservations, would cause.
func FindIngressConflict(s *State, system string, wanted []Ingress, reserve []Reservation, release []string) (IngressConflict, bool) {
	for _, in := range wanted {
		for _, host := range in.claims() {
			if owner := s.HostOwner(host); owner != "" && owner != system {
				return IngressConflict{System: system, Ingress: in.Name(), Host: host, Owner: owner}, true
			}
		}
	}
	kept := slices.DeleteFunc(webPortReservations(s), func(r Reservation) bool {
		return slices.Contains(release, r.Key()) || slices.ContainsFunc(reserve, func(n Reservation) bool { return n.Key() == r.Key() })
	})
	for _, r := range slices.Concat(kept, reserve) {
		if c, found := IngressAt(s, system, wanted, r); found && (c.System == system || r.System == system) {
			return c, true
		}
	}
	return IngressConflict{}, false
}

// IngressAt finds an ingress that listens on the port reserved by r. For system, it checks wanted instead of the deployed ingresses.
func IngressAt(s *State, system string, wanted []Ingress, r Reservation) (IngressConflict, bool) {
	if r.Resource != "ports" || r.Number != HTTPPort && r.Number != HTTPSPort {
		return IngressConflict{}, false
	}
	if name := ingressUsingPort(s, system, wanted, r); name != "" {
		return IngressConflict{System: system, Ingress: name, Port: r}, true
	}
	for _, other := range s.Systems.All() {
		if name := ingressUsingPort(s, other.Name, other.AllIngresses(), r); name != "" && other.Name != system {
			return IngressConflict{System: other.Name, Ingress: name, Port: r}, true
		}
	}
	return IngressConflict{}, false
}

func webPortReservations(s *State) []Reservation {
	return append(s.NumberHolders("ports", HTTPPort, ""), s.NumberHolders("ports", HTTPSPort, "")...)
}

// ingressUsingPort returns the name of the ingress that listens on the HTTP or HTTPS port reserved by r, or "" if there is none.
func ingressUsingPort(s *State, system string, ingresses []Ingress, r Reservation) string {
	for _, in := range ingresses {
		if (r.Number == HTTPPort || in.TLS.Mode != TLSOff) && (r.Node == "" || s.Nodes.At(r.Node).Serves(system, in)) {
			return in.Name()
		}
	}
	return ""
}

// describeIngressConflict describes a conflict that arose after the generation was planned, or returns "". Conflicts never block automatic repairs.
func describeIngressConflict(s *State, p Pending) string {
	wanted, changes := pendingIngresses(s, p)
	if p.Begin.Intent != 0 && len(changes) == 0 {
		return ""
	}
	var reserve []Reservation
	var release []string
	for _, part := range p.Parts {
		reserve, release = append(reserve, part.Reserve...), append(release, part.Release...)
	}
	if c, found := FindIngressConflict(s, p.Begin.System, wanted, reserve, release); found {
		return c.Describe(s)
	}
	return ""
}
