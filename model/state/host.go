package state

// AttrListen is the address on which a node's services listen, if its Host is on none of its interfaces (1:1 NAT). Other
// nodes do not have the attribute.
const AttrListen = "isonomia_listen"

// listenVersion is the first version at which every node composes with AttrListen.
const listenVersion = 6

// ListenHost returns the address on which the services of a node listen, and at which they reach each other.
func (s *State) ListenHost(node string) string {
	n := s.Nodes.At(node)
	if listen := n.Attributes[AttrListen]; listen != "" && s.Version >= listenVersion {
		return listen
	}
	return n.Host
}

// AnnouncedHost returns the address at which other machines reach an instance.
func (s *State) AnnouncedHost(r InstanceSpec) string {
	if r.Spec.Host == s.ListenHost(r.Node) {
		return s.Nodes.At(r.Node).Host
	}
	return r.Spec.Host
}
