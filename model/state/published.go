package state

import (
	"fmt"
	"maps"
	"slices"
)

// Published has the ingresses of a system, in the order of their names.
type Published struct {
	// Wanted are those of the newest generation.
	Wanted []Ingress `cbor:"1,keyasint,omitempty"`
	// Former are earlier ones that stay in force until the newest generation is up.
	Former []Ingress `cbor:"2,keyasint,omitempty"`
	// Maintenance has what operators have switched, by a host of the ingress. It overrides the model.
	Maintenance map[string]bool `cbor:"3,keyasint,omitempty"`
	// Claimed has the sorted hosts of all generations since the settled one, so that an automatic rollback finds its hosts free.
	Claimed []string `cbor:"4,keyasint,omitempty"`
	// Plain has the hosts that were served by plain HTTP, have TLS now, and have had no certificate since. Since Version 11.
	Plain map[string]PlainAccess `cbor:"5,keyasint,omitempty" json:",omitempty"`
}

// IngressAction is what a generation does with an ingress.
type IngressAction string

// Ingress actions.
const (
	IngressAdd    IngressAction = "add"
	IngressUpdate IngressAction = "change"
	IngressRemove IngressAction = "remove"
)

// IngressChange is the line of an ingress in a plan and in the history.
type IngressChange struct {
	Action  IngressAction `cbor:"1,keyasint"`
	Name    string        `cbor:"2,keyasint"`
	Reasons []string      `cbor:"3,keyasint,omitempty"`
}

// SetMaintenance switches the maintenance page of the ingresses that have these hosts.
type SetMaintenance struct {
	System string   `cbor:"1,keyasint"`
	Hosts  []string `cbor:"2,keyasint"`
	On     bool     `cbor:"3,keyasint"`
}

func (SetMaintenance) command() {}

func (sys System) published() Published {
	if sys.Published == nil {
		return Published{}
	}
	return *sys.Published
}

// Ingresses returns the ingresses that are in force. No host occurs twice, also among systems.
func (sys System) Ingresses() []Ingress {
	if former := sys.published().Former; len(former) > 0 {
		return former
	}
	return sys.WantedIngresses()
}

// WantedIngresses returns the ingresses of the newest generation.
func (sys System) WantedIngresses() []Ingress { return sys.published().Wanted }

// AllIngresses returns the ingresses that are in force, and those that will be.
func (sys System) AllIngresses() []Ingress {
	return slices.Concat(sys.published().Former, sys.published().Wanted)
}

// InMaintenance reports whether one of the system's ingresses shows its maintenance page.
func (sys System) InMaintenance(in Ingress) bool {
	for _, host := range in.Hosts {
		if on, switched := sys.published().Maintenance[host]; switched {
			return on
		}
	}
	return in.Maintenance.On
}

func putPublished(s *State, sys System, p Published) {
	if sys.Published = &p; len(p.Claimed) == 0 {
		sys.Published = nil
	}
	s.Systems = s.Systems.Set(sys.Name, sys)
}

func (t *tx) setMaintenance(c SetMaintenance) Result {
	sys := t.s.Systems.At(c.System)
	p, all, switched := sys.published(), sys.AllIngresses(), map[string]bool{}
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
		putPublished(t.s, sys, p)
	}
	return Result{}
}

// ingressesOf returns the ingresses that a pending generation will have, and how they differ from the present ones.
func ingressesOf(s *State, p Pending) (wanted []Ingress, changes []IngressChange) {
	for _, part := range p.Parts {
		wanted, changes = append(wanted, part.Ingresses...), append(changes, part.IngressChanges...)
	}
	if len(changes) == 0 || s.Version < IngressVersion {
		return s.Systems.At(p.Begin.System).WantedIngresses(), nil
	}
	return slices.DeleteFunc(wanted, func(in Ingress) bool { return len(in.Hosts) == 0 }), changes
}

// publish stores the ingresses of a new generation. If requests keep their destinations, they are in force at once: a new
// password must not wait for the version that it protects.
func publish(s *State, pending Pending) []IngressChange {
	wanted, changes := ingressesOf(s, pending)
	if len(changes) == 0 {
		return nil
	}
	sys := s.Systems.At(pending.Begin.System)
	p := sys.published()
	if s.Version >= EntranceVersion {
		p.Plain = plainHosts(s, sys, wanted, pending.Begin.At)
	}
	p.Former, p.Wanted, p.Claimed = sys.Ingresses(), wanted, withHosts(p.Claimed, wanted)
	if maps.Equal(destinations(p.Former), destinations(wanted)) {
		p.Former = nil
	}
	putPublished(s, sys, p)
	return changes
}

func withHosts(hosts []string, ingresses []Ingress) []string {
	hosts = slices.Clone(hosts)
	for _, in := range ingresses {
		hosts = append(hosts, in.Hosts...)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

type hostBackend struct{ host, service, port string }

func destinations(ingresses []Ingress) map[hostBackend]bool {
	set := map[hostBackend]bool{}
	for _, in := range ingresses {
		for _, host := range in.Hosts {
			set[hostBackend{host: host}] = true
		}
		for _, p := range in.Paths { // a forward authentication counts as a password
			for _, b := range p.Backends {
				set[hostBackend{in.Name(), b.Service, b.Port}] = true
			}
		}
	}
	return set
}

// switchIngresses puts the wanted ingresses in force wherever the former ones have no reason to stay.
func switchIngresses(s *State) {
	for _, sys := range s.Systems.Refs("") {
		if p := sys.published(); len(p.Former) > 0 && !(awaitsInstances(s, sys.Name) && canStay(s, sys.Name, p.Former)) {
			p.Former = nil
			putPublished(s, *sys, p)
		}
	}
}

// awaitsInstances reports whether an instance of the newest generation has yet to prove itself.
func awaitsInstances(s *State, system string) bool {
	for k := range s.Unsettled.Prefix(system + "/") {
		if r := s.Instances.At(instanceOfServiceKey(k)); !r.Obsolete && r.Halted == "" && !r.cycles() && !isDispensable(s, r) {
			return true
		}
	}
	return false
}

// canStay reports whether former ingresses still have their services, and no new service waits for their ports.
func canStay(s *State, system string, former []Ingress) bool {
	for _, in := range former {
		for _, b := range in.Backends() {
			if !slices.ContainsFunc(s.ServiceInstances(system, b.Service), func(r Instance) bool { return b.leadsTo(r) && (!r.Obsolete || r.Phase == Active) }) {
				return false
			}
		}
	}
	return !slices.ContainsFunc(webPortHolders(s), func(r Reservation) bool { return r.System == system && occupant(s, system, former, r) != "" })
}

func (b IngressBackend) leadsTo(r Instance) bool {
	_, has := r.Spec.Ports[b.Port]
	return (has || b.Port == "") && r.Service == b.Service
}

// stillPublished returns why obsolete instance r must keep serving an ingress; "" if it need not. all are the instances of its service.
func stillPublished(s *State, r Instance, all []Instance) string {
	for _, in := range s.Systems.At(r.System).published().Former {
		for _, b := range in.Backends() {
			if b.leadsTo(r) && !slices.ContainsFunc(all, func(o Instance) bool { return !o.Obsolete && b.leadsTo(o) }) {
				return fmt.Sprintf("it serves %s until the new services are up", in.Name())
			}
		}
	}
	return ""
}

// settlePublished frees the hosts that a settled system no longer has, and forgets switches that its model has caught up with.
func settlePublished(s *State, sys System) {
	was := sys.published()
	p := Published{Wanted: was.Wanted, Claimed: withHosts(nil, was.Wanted), Maintenance: map[string]bool{}, Plain: plainAmong(was.Plain, was.Wanted)}
	for _, in := range p.Wanted {
		if on := sys.InMaintenance(in); on != in.Maintenance.On {
			for _, host := range in.Hosts {
				p.Maintenance[host] = on
			}
		}
	}
	putPublished(s, sys, p)
}
