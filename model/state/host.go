package state

// AttrListen is the node attribute with the address on which services listen. It is set only if the node's Host is not a local address (1:1 NAT).
const AttrListen = "isonomia_listen"

// listenVersion is the first State version in which every node uses AttrListen when it plans a deployment.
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
