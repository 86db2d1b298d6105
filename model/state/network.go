package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"
)

// Network says how other services find an instance, and who may connect to it.
type Network struct {
	// Closed names, sorted, the ports that admit only the cluster's services (expose = "cluster").
	Closed []string `cbor:"1,keyasint,omitempty" json:",omitempty"`
	// Allow maps each closed (cluster-internal) port to the other systems that may connect to it.
	Allow map[string][]string `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// Aliases are additional DNS names of the service within its system.
	Aliases []string `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// Networks lists, sorted, the networks that a container joins. Empty means DefaultNetwork.
	Networks []string `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Shared lists, sorted, the container's networks that containers of other systems can join.
	Shared []string `cbor:"5,keyasint,omitempty" json:",omitempty"`
	// Internal keeps a container from connecting to anything but services.
	Internal bool `cbor:"6,keyasint,omitempty" json:",omitempty"`
	// Publish has, by port name, the protocols and addresses on which a container's port is published, if the model specifies them.
	Publish map[string]Publication `cbor:"7,keyasint,omitempty" json:",omitempty"`
}

// Closes reports whether the port is closed: only the system's own services, the allowed systems and the ingress may connect to it.
func (r InstanceSpec) Closes(port string) bool {
	return r.Network != nil && slices.Contains(r.Network.Closed, port)
}

// Admitted returns the systems that may connect to a cluster-internal port, the instance's own first. It is nil for a public port.
func (r InstanceSpec) Admitted(port string) []string {
	if !r.Closes(port) {
		return nil
	}
	return append([]string{r.System}, r.Network.Allow[port]...)
}

// Aliases returns the additional DNS names of the instance's service.
func (r InstanceSpec) Aliases() []string {
	if r.Network == nil {
		return nil
	}
	return r.Network.Aliases
}

// DefaultNetwork is the network that a container joins if its model lists no networks.
const DefaultNetwork = "default"

// Networks returns the networks of a container. Two containers of a system reach each other if they share one.
func (r InstanceSpec) Networks() []string {
	if r.Network == nil || len(r.Network.Networks) == 0 {
		return []string{DefaultNetwork}
	}
	return r.Network.Networks
}

// HasNetworks reports whether container networks apply to the instance, so that only containers on a common network can reach it by name.
func (r InstanceSpec) HasNetworks() bool { return r.Spec.Launch.Container.Enabled || r.IsImageServer() }

// ServicesOnly reports whether the instance's cluster-internal ports also reject programs on its own node. A replicated database image runs in the
// node's network, but may trust every client as it does in a container. A fixed published port lets the node's programs in.
func (s *State) ServicesOnly(r InstanceSpec) bool {
	return r.IsImageServer() && s.Systems.At(r.System).GuardsServers && !slices.ContainsFunc(SortedKeys(r.Spec.Ports), r.isPublishedPort)
}

// addsFirstReplicatedDBImage reports whether a deployment adds a system's first replicated database image. It is false if an earlier release has deployed
// one, because programs on the node may rely on reaching that server.
func addsFirstReplicatedDBImage(s *State, p Pending) bool {
	adds := func(part Part) bool { return slices.ContainsFunc(part.Added, InstanceSpec.IsImageServer) }
	if s.Version < fifthRelease || p.Begin.Intent != 0 || !slices.ContainsFunc(p.Parts, adds) {
		return false
	}
	for r := range s.SystemRefs(p.Begin.System) {
		if r.IsImageServer() {
			return false
		}
	}
	return true
}

// SharedNetworks returns the container's networks that containers of other systems can join.
func (r InstanceSpec) SharedNetworks() []string { return cmp.Or(r.Network, &Network{}).Shared }

// ClusterNetworks returns the cluster-wide names of a container's networks. A system's own networks are named SYSTEM_NAME, as in Docker. System names
// contain no underscore, so only a shared network can connect two systems.
func (r InstanceSpec) ClusterNetworks() (names []string) {
	if !r.HasNetworks() {
		return nil
	}
	for _, own := range r.Networks() {
		names = append(names, r.System+"_"+own)
	}
	return append(names, r.SharedNetworks()...)
}

// IsInternal reports whether the container may connect only to other services, and not to the outside.
func (r InstanceSpec) IsInternal() bool { return r.Network != nil && r.Network.Internal }

// Publication returns the protocols and addresses on which a port accepts connections from other machines.
func (r InstanceSpec) Publication(port string) Publication {
	return cmp.Or(r.Network, &Network{}).Publish[port]
}

// HasName reports whether the service has a virtual address: it has a network port, or is a container.
func (s Spec) HasName() bool { return len(s.Ports) > len(s.Sockets) || s.Launch.Container.Enabled }

// Domain is the DNS suffix of the full names of services. ICANN has reserved it for private use.
const Domain = "internal"

// FullName returns the name by which services of every system find a service.
func FullName(system, service string) string { return service + "." + system + "." + Domain }

// VirtualAddress returns the fixed address for a full name. As a hash of the name it needs no reservation, and is the same
// after a rollback or in a recovered cluster. It lies in 240.0.0.0/5, which the internet does not route.
func VirtualAddress(name string) netip.Addr {
	sum := sha256.Sum256([]byte(name))
	return netip.AddrFrom4([4]byte{240 | sum[0]&7, sum[1], sum[2], 1 + sum[3]%254}) // some programs reject addresses that end in .0 or .255
}

// VirtualPorts returns, by port name, the port numbers at the service's virtual address. A number fixed by the program or the model is kept. A
// private port's real number changes in a move, so it gets the well-known number for its type or name, or else a hash of the name.
func (s Spec) VirtualPorts() map[string]int {
	const firstHashed, hashed = 9000, 1000 // the hashed port numbers lie outside the range of private ports, whose real numbers also work at the virtual address
	numbers, taken, own := map[string]int{}, map[int]bool{}, s.Launch.OwnPorts()
	var private []string
	for _, name := range SortedKeys(s.Ports) {
		switch {
		case s.Sockets[name] != "":
		case own[name] != 0:
			numbers[name], taken[own[name]] = own[name], true
		case s.Scopes[name] != PortPrivate:
			numbers[name], taken[s.Ports[name]] = s.Ports[name], true
		default:
			private = append(private, name)
		}
	}
	for _, name := range private {
		sum := sha256.Sum256([]byte(name))
		n := cmp.Or(wellKnownPorts[s.Type], wellKnownPorts[name])
		for next := firstHashed + int(binary.BigEndian.Uint16(sum[:]))%hashed; n == 0 || taken[n]; next++ {
			n = next
		}
		numbers[name], taken[n] = n, true
	}
	return numbers
}

// wellKnownPorts has the usual port number of each protocol. It must never change: running instances have these numbers in their settings.
var wellKnownPorts = map[string]int{
	"http": 80, "https": 443, "smtp": 25, "mqtt": 1883, "mysql": 3306, "mariadb": 3306, "postgres": 5432, "postgresql": 5432,
	"amqp": 5672, "redis": 6379, "memcached": 11211, "mongodb": 27017,
}

// AttrListen is the node attribute with the address on which services listen. It is set only if the node's Host is not a local address (1:1 NAT).
const AttrListen = "isonomia_listen"

// ListenHost returns the address on which the services of a node listen, and at which they reach each other.
func (s *State) ListenHost(node string) string {
	n := s.Nodes.At(node)
	if listen := n.Attributes[AttrListen]; listen != "" && s.Version >= thirdRelease {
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
