package state

import (
	"slices"
)

// KnownPort records that a published port has answered on a node, so the outside may know that address. It is written when
// the instance there first changes, and lasts until a model without the port has settled. Since ApplicationVersion.
type KnownPort struct {
	System  string `cbor:"1,keyasint"`
	Service string `cbor:"2,keyasint"`
	Node    string `cbor:"3,keyasint"`
	Number  int    `cbor:"4,keyasint"`
	Closed  bool   `cbor:"5,keyasint,omitempty"` // only the node's own programs reached it
}

// Key leaves out the service: of two that have had a number on a node, the later one keeps it.
func (p KnownPort) Key() string { return NumberKey("ports", p.Number, p.Node) }

// PublishedAt returns the name of the container's port that has this fixed number on its node; "" = none.
func (r InstanceSpec) PublishedAt(number int) string {
	for name, has := range r.Spec.Ports { // no two have the same number
		if has == number && r.publishes(name) {
			return name
		}
	}
	return ""
}

func (r *InstanceSpec) publishes(port string) bool {
	return r.Spec.Scopes[port] == PortFixed && r.Spec.Sockets[port] == "" && r.HasNetworks()
}

// rememberPorts takes an instance as it was before a change, or nil. So it also sees those that an earlier release started.
func rememberPorts(s *State, was *Instance) {
	if s.Version < ApplicationVersion || was == nil {
		return
	}
	hasServed := was.Answers() && !was.Trial
	if !hasServed || was.Obsolete || !s.IsMember(was.Node) {
		return
	}
	for _, name := range SortedKeys(was.Spec.Ports) {
		if was.publishes(name) {
			p := KnownPort{System: was.System, Service: was.Service, Node: was.Node, Number: was.Spec.Ports[name], Closed: was.Closes(name)}
			s.KnownPorts = s.KnownPorts.Set(p.Key(), p)
		}
	}
}

// fixedNumbers has the numbers of a system's fixed ports, with the services that have reserved each.
type fixedNumbers map[int][]string

func fixedNumbersOf(s *State, system string) fixedNumbers {
	all := fixedNumbers{}
	for _, r := range s.Reservations.Prefix(system + "/") {
		if r.Scope == PortFixed {
			all[r.Number] = append(all[r.Number], r.Service)
		}
	}
	return all
}

// passKnownPorts follows the numbers that a new model has taken from one service and given to another, as a rename does.
func passKnownPorts(s *State, system string, before fixedNumbers) {
	now := fixedNumbersOf(s, system)
	for key, p := range s.KnownPorts.All() {
		if p.System != system || slices.Contains(now[p.Number], p.Service) {
			continue
		}
		isNew := func(service string) bool { return !slices.Contains(before[p.Number], service) }
		if heir := slices.IndexFunc(now[p.Number], isNew); heir >= 0 {
			p.Service = now[p.Number][heir]
			s.KnownPorts = s.KnownPorts.Set(key, p)
		}
	}
}

// settleKnownPorts forgets the ports that a new model has dropped. Until it has settled, a rollback may need them.
func settleKnownPorts(s *State, system string) {
	now := fixedNumbersOf(s, system)
	forgetKnownPorts(s, func(p KnownPort) bool { return p.System == system && !slices.Contains(now[p.Number], p.Service) })
}

func forgetKnownPorts(s *State, gone func(KnownPort) bool) {
	for key, p := range s.KnownPorts.All() {
		if gone(p) {
			s.KnownPorts = s.KnownPorts.Delete(key)
		}
	}
}
