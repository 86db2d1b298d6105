package state

import (
	"slices"
)

// KnownPort records that a published port has been served on a node, so external clients may rely on that address. It is written at the next change
// of the serving instance, and stays until a deployment without the port has succeeded. Since fifthRelease.
type KnownPort struct {
	System  string `cbor:"1,keyasint"`
	Service string `cbor:"2,keyasint"`
	Node    string `cbor:"3,keyasint"`
	Number  int    `cbor:"4,keyasint"`
	Closed  bool   `cbor:"5,keyasint,omitempty"` // the port was not public: it admitted only permitted services, and programs on the node itself
}

// Key returns the key in State.KnownPorts. It omits the service, so the last service to use a port number on a node replaces earlier ones.
func (p KnownPort) Key() string { return NumberKey("ports", p.Number, p.Node) }

// PublishedAt returns the name of the container port that is published at the given fixed port number on its node, or "".
func (r InstanceSpec) PublishedAt(number int) string {
	for name, has := range r.Spec.Ports { // map order does not matter, because port numbers are unique
		if has == number && r.isPublishedPort(name) {
			return name
		}
	}
	return ""
}

func (r *InstanceSpec) isPublishedPort(port string) bool {
	return r.Spec.Scopes[port] == PortFixed && r.Spec.Sockets[port] == "" && r.HasNetworks()
}

// rememberPublishedPorts adds to State.KnownPorts the published ports of was: an instance as it was before a change, or nil. So it also covers
// instances that an earlier release started.
func rememberPublishedPorts(s *State, was *Instance) {
	if s.Version < fifthRelease || was == nil {
		return
	}
	hasServed := was.Answers() && !was.Trial
	if !hasServed || was.Obsolete || !s.IsMember(was.Node) {
		return
	}
	for _, name := range SortedKeys(was.Spec.Ports) {
		if was.isPublishedPort(name) {
			p := KnownPort{System: was.System, Service: was.Service, Node: was.Node, Number: was.Spec.Ports[name], Closed: was.Closes(name)}
			s.KnownPorts = s.KnownPorts.Set(p.Key(), p)
		}
	}
}

type servicesByFixedPort map[int][]string

func fixedPortsOfSystem(s *State, system string) servicesByFixedPort {
	all := servicesByFixedPort{}
	for _, r := range s.Reservations.Prefix(system + "/") {
		if r.Scope == PortFixed {
			all[r.Number] = append(all[r.Number], r.Service)
		}
	}
	return all
}

// transferRememberedPorts updates State.KnownPorts when a deployment moves a port number from one service to another, as a rename does.
func transferRememberedPorts(s *State, system string, before servicesByFixedPort) {
	now := fixedPortsOfSystem(s, system)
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

// pruneRememberedPorts deletes the known ports that a successful deployment no longer has. Until the deployment succeeds, a rollback may need them.
func pruneRememberedPorts(s *State, system string) {
	now := fixedPortsOfSystem(s, system)
	deleteRememberedPorts(s, func(p KnownPort) bool { return p.System == system && !slices.Contains(now[p.Number], p.Service) })
}

func deleteRememberedPorts(s *State, gone func(KnownPort) bool) {
	for key, p := range s.KnownPorts.All() {
		if gone(p) {
			s.KnownPorts = s.KnownPorts.Delete(key)
		}
	}
}
