package state

import (
	"fmt"
	"maps"
	"slices"
)

// Published has the ingresses of a system, sorted by name.
type Published struct {
	// Wanted has the ingresses of the newest generation.
	Wanted []Ingress `cbor:"1,keyasint,omitempty"`
	// Former has the previous ingresses, which keep serving until the newest generation is running.
	Former []Ingress `cbor:"2,keyasint,omitempty"`
	// Maintenance says, by ingress host name, whether a user has switched the maintenance page on or off. It overrides the model.
	Maintenance map[string]bool `cbor:"3,keyasint,omitempty"`
	// Claimed lists, sorted, the host names of all generations since the last successful one, so that they are still free for an automatic rollback.
	Claimed []string `cbor:"4,keyasint,omitempty"`
	// Plain has the hosts that switched from plain HTTP to TLS and are still waiting for their first certificate. Since Version 11.
	Plain map[string]PlainAccess `cbor:"5,keyasint,omitempty" json:",omitempty"`
}

// IngressAction says whether a deployment adds, changes or removes an ingress.
type IngressAction string

// What a deployment can do to an ingress.
const (
	IngressAdd    IngressAction = "add"
	IngressUpdate IngressAction = "change"
	IngressRemove IngressAction = "remove"
)

// IngressChange describes a change to one ingress, as shown in a plan and in the deployment history.
type IngressChange struct {
	Action  IngressAction `cbor:"1,keyasint"`
	Name    string        `cbor:"2,keyasint"`
	Reasons []string      `cbor:"3,keyasint,omitempty"`
}

// SetMaintenance is the command that switches the maintenance page on or off for the ingresses with the given host names.
type SetMaintenance struct {
	System string   `cbor:"1,keyasint"`
	Hosts  []string `cbor:"2,keyasint"`
	On     bool     `cbor:"3,keyasint"`
}

func (SetMaintenance) command() {}

func (sys System) ingressRecord() Published {
	if sys.Published == nil {
		return Published{}
	}
	return *sys.Published
}

// Ingresses returns the ingresses that currently serve requests. No host name occurs twice, even across systems.
func (sys System) Ingresses() []Ingress {
	if former := sys.ingressRecord().Former; len(former) > 0 {
		return former
	}
	return sys.WantedIngresses()
}

// WantedIngresses returns the ingresses of the newest generation.
func (sys System) WantedIngresses() []Ingress { return sys.ingressRecord().Wanted }

// AllIngresses returns the ingresses that currently serve requests, and those of the newest generation that will replace them.
func (sys System) AllIngresses() []Ingress {
	return slices.Concat(sys.ingressRecord().Former, sys.ingressRecord().Wanted)
}

// InMaintenance reports whether one of the system's ingresses shows its maintenance page.
func (sys System) InMaintenance(in Ingress) bool {
	for _, host := range in.Hosts {
		if on, switched := sys.ingressRecord().Maintenance[host]; switched {
			return on
		}
	}
	return in.Maintenance.On
}

func putIngressRecord(s *State, sys System, p Published) {
	if sys.Published = &p; len(p.Claimed) == 0 {
		sys.Published = nil
	}
	s.Systems = s.Systems.Set(sys.Name, sys)
}

func (t *tx) setMaintenancePage(c SetMaintenance) Result {
	sys := t.s.Systems.At(c.System)
	p, all, switched := sys.ingressRecord(), sys.AllIngresses(), map[string]bool{}
	maps.Copy(switched, p.Maintenance)
	for _, host := range c.Hosts {
		i := slices.IndexFunc(all, func(in Ingress) bool { return slices.Contains(in.Hosts, host) })
		if i < 0 {
			return refuse(ErrUnknown, "system %s has no ingress for %s", c.System, host)
		}
		for _, h := range all[i].Hosts {
			if switched[h] = c.On; c.On == all[i].Maintenance.On {
				delete(switched, h)
			}
		}
	}
	if p.Maintenance = switched; len(c.Hosts) > 0 {
		putIngressRecord(t.s, sys, p)
	}
	return Result{}
}

func pendingIngresses(s *State, p Pending) (wanted []Ingress, changes []IngressChange) {
	for _, part := range p.Parts {
		wanted, changes = append(wanted, part.Ingresses...), append(changes, part.IngressChanges...)
	}
	if len(changes) == 0 || s.Version < thirdRelease {
		return s.Systems.At(p.Begin.System).WantedIngresses(), nil
	}
	return slices.DeleteFunc(wanted, func(in Ingress) bool { return len(in.Hosts) == 0 }), changes
}

// commitIngresses stores the ingresses of a new generation. If their routes are unchanged, they take effect at once, because a new password must not
// wait until the version that it protects is running.
func commitIngresses(s *State, pending Pending) []IngressChange {
	wanted, changes := pendingIngresses(s, pending)
	if len(changes) == 0 {
		return nil
	}
	sys := s.Systems.At(pending.Begin.System)
	p := sys.ingressRecord()
	if s.Version >= fourthRelease {
		p.Plain = computePlainHTTPAccess(s, sys, wanted, pending.Begin.At)
	}
	p.Former, p.Wanted, p.Claimed = sys.Ingresses(), wanted, withIngressHosts(p.Claimed, wanted)
	if maps.Equal(ingressRoutes(p.Former), ingressRoutes(wanted)) {
		p.Former = nil
	}
	putIngressRecord(s, sys, p)
	return changes
}

func withIngressHosts(hosts []string, ingresses []Ingress) []string {
	hosts = slices.Clone(hosts)
	for _, in := range ingresses {
		hosts = append(hosts, in.claims()...)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

type ingressRoute struct{ host, service, port string }

func ingressRoutes(ingresses []Ingress) map[ingressRoute]bool {
	set := map[ingressRoute]bool{}
	for _, in := range ingresses {
		for _, host := range in.Hosts {
			set[ingressRoute{host: host}] = true
		}
		for _, p := range in.Paths { // ForwardAuth services are left out: like a password, they take effect at once
			for _, b := range p.Backends {
				set[ingressRoute{in.Name(), b.Service, b.Port}] = true
			}
		}
	}
	return set
}

// activateWantedIngresses replaces each system's former ingresses with the new ones, unless the former ones must keep serving for now.
func activateWantedIngresses(s *State) {
	for _, sys := range s.Systems.Refs("") {
		if p := sys.ingressRecord(); len(p.Former) > 0 && !(hasStartingOrObservedInstances(s, sys.Name) && canKeepFormerIngresses(s, sys.Name, p.Former)) {
			p.Former = nil
			putIngressRecord(s, *sys, p)
		}
	}
}

// hasStartingOrObservedInstances reports whether an instance of the newest generation is still starting, or still in its observation period.
func hasStartingOrObservedInstances(s *State, system string) bool {
	for k := range s.Unsettled.Prefix(system + "/") {
		if r := s.Instances.At(instanceOfServiceKey(k)); !r.Obsolete && r.Halted == "" && !r.cycles() && !isDispensable(s, r) {
			return true
		}
	}
	return false
}

// canKeepFormerIngresses reports whether the former ingresses still have their backends, and no new service is waiting for their ports.
func canKeepFormerIngresses(s *State, system string, former []Ingress) bool {
	for _, in := range former {
		for _, b := range in.Backends() {
			if !slices.ContainsFunc(s.ServiceInstances(system, b.Service), func(r Instance) bool { return b.routesToInstance(r) && (!r.Obsolete || r.Phase == Active) }) {
				return false
			}
		}
	}
	return !slices.ContainsFunc(webPortReservations(s), func(r Reservation) bool { return r.System == system && ingressUsingPort(s, system, former, r) != "" })
}

func (b IngressBackend) routesToInstance(r Instance) bool {
	_, has := r.Spec.Ports[b.Port]
	return (has || b.Port == "") && r.Service == b.Service
}

// blockStopIfServingOldIngress returns why the obsolete instance r must keep running for a former ingress, or "". all has the instances of r's service.
func blockStopIfServingOldIngress(s *State, r Instance, all []Instance) string {
	for _, in := range s.Systems.At(r.System).ingressRecord().Former {
		for _, b := range in.Backends() {
			if b.routesToInstance(r) && !slices.ContainsFunc(all, func(o Instance) bool { return !o.Obsolete && b.routesToInstance(o) }) {
				return fmt.Sprintf("it serves %s until the new services are up", in.Name())
			}
		}
	}
	return ""
}

// finalizeIngresses runs after a successful deployment. It frees unused host names, and drops maintenance overrides that now equal the model.
func finalizeIngresses(s *State, sys System) {
	was := sys.ingressRecord()
	p := Published{Wanted: was.Wanted, Claimed: withIngressHosts(nil, was.Wanted), Maintenance: map[string]bool{}, Plain: filterPlainHTTPAccess(was.Plain, was.Wanted)}
	for _, in := range p.Wanted {
		if on := sys.InMaintenance(in); on != in.Maintenance.On {
			for _, host := range in.Hosts {
				p.Maintenance[host] = on
			}
		}
	}
	putIngressRecord(s, sys, p)
}
