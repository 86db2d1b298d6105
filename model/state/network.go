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
	// Closed names the ports with expose = "cluster", sorted.
	Closed []string `cbor:"1,keyasint,omitempty" json:",omitempty"`
	// Allow has, by closed port, the other systems that may connect to it.
	Allow map[string][]string `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// Aliases are further names of the service in its system.
	Aliases []string `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// Networks are those of a container, sorted; none = DefaultNetwork.
	Networks []string `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Shared are its networks that containers of other systems can join, sorted.
	Shared []string `cbor:"5,keyasint,omitempty" json:",omitempty"`
	// Internal keeps a container from connecting to anything but services.
	Internal bool `cbor:"6,keyasint,omitempty" json:",omitempty"`
	// Publish has the ports of a container that name their protocols and addresses.
	Publish map[string]Publication `cbor:"7,keyasint,omitempty" json:",omitempty"`
}

// Closes reports whether a port admits only the system's own services, the allowed systems and the ingress.
func (r InstanceSpec) Closes(port string) bool {
	return r.Network != nil && slices.Contains(r.Network.Closed, port)
}

// Admitted returns the systems that may connect to a closed port, the instance's own first. It is nil for a public port.
func (r InstanceSpec) Admitted(port string) []string {
	if !r.Closes(port) {
		return nil
	}
	return append([]string{r.System}, r.Network.Allow[port]...)
}

// Aliases returns the further names of the instance's service.
func (r InstanceSpec) Aliases() []string {
	if r.Network == nil {
		return nil
	}
	return r.Network.Aliases
}

// DefaultNetwork is the network of a container that names none.
const DefaultNetwork = "default"

// Networks returns the networks of a container. Two containers of a system reach each other if they share one.
func (r InstanceSpec) Networks() []string {
	if r.Network == nil || len(r.Network.Networks) == 0 {
		return []string{DefaultNetwork}
	}
	return r.Network.Networks
}

// HasNetworks reports whether only the containers on the instance's networks reach it by name.
func (r InstanceSpec) HasNetworks() bool { return r.Spec.Launch.Container.Enabled || r.IsImageServer() }

// ServicesOnly reports whether the instance's closed ports also keep out the programs of its own machine. An image with replicas
// runs in its node's network, but may trust every client as it does in a container. A fixed number asks for those programs.
func (s *State) ServicesOnly(r InstanceSpec) bool {
	return r.IsImageServer() && s.Systems.At(r.System).GuardsServers && !slices.ContainsFunc(SortedKeys(r.Spec.Ports), r.publishes)
}

// addsFirstImageServer is false for the servers that an earlier release deployed, on which a node's programs may rely.
func addsFirstImageServer(s *State, p Pending) bool {
	adds := func(part Part) bool { return slices.ContainsFunc(part.Added, InstanceSpec.IsImageServer) }
	if s.Version < ApplicationVersion || p.Begin.Intent != 0 || !slices.ContainsFunc(p.Parts, adds) {
		return false
	}
	for r := range s.SystemRefs(p.Begin.System) {
		if r.IsImageServer() {
			return false
		}
	}
	return true
}

// SharedNetworks returns Network.Shared.
func (r InstanceSpec) SharedNetworks() []string { return cmp.Or(r.Network, &Network{}).Shared }

// ClusterNetworks returns all networks of a container by their names in the cluster. Its system's own are called SYSTEM_NAME
// there, as under Docker. Only a shared network leads to another system, since no system has an underscore in its name.
func (r InstanceSpec) ClusterNetworks() (names []string) {
	if !r.HasNetworks() {
		return nil
	}
	for _, own := range r.Networks() {
		names = append(names, r.System+"_"+own)
	}
	return append(names, r.SharedNetworks()...)
}

// IsInternal returns Network.Internal.
func (r InstanceSpec) IsInternal() bool { return r.Network != nil && r.Network.Internal }

// Publication returns where a port answers other machines.
func (r InstanceSpec) Publication(port string) Publication {
	return cmp.Or(r.Network, &Network{}).Publish[port]
}

// HasName reports whether the service has a virtual address: it has a network port, or is a container.
func (s Spec) HasName() bool { return len(s.Ports) > len(s.Sockets) || s.Launch.Container.Enabled }

// Domain ends the full names of services. ICANN has reserved it for private use.
const Domain = "internal"

// FullName returns the name by which services of every system find a service.
func FullName(system, service string) string { return service + "." + system + "." + Domain }

// VirtualAddress returns the fixed address for a full name. As a hash of the name it needs no reservation, and is the same
// after a rollback or in a recovered cluster. It lies in 240.0.0.0/5, which the internet does not route.
func VirtualAddress(name string) netip.Addr {
	sum := sha256.Sum256([]byte(name))
	return netip.AddrFrom4([4]byte{240 | sum[0]&7, sum[1], sum[2], 1 + sum[3]%254}) // some programs refuse .0 and .255
}

// VirtualPorts returns the numbers of the instance's network ports at the service's virtual address. A number is the one that the
// program or the model fixes. A private port changes in a move, so it gets the usual number for its type or name, or a hash of the name.
func (s Spec) VirtualPorts() map[string]int {
	const firstHashed, hashed = 9000, 1000 // beside the range of private ports, whose present numbers work too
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
		n := cmp.Or(usualPorts[s.Type], usualPorts[name])
		for next := firstHashed + int(binary.BigEndian.Uint16(sum[:]))%hashed; n == 0 || taken[n]; next++ {
			n = next
		}
		numbers[name], taken[n] = n, true
	}
	return numbers
}

// usualPorts must never change: running instances have these numbers in their settings.
var usualPorts = map[string]int{
	"http": 80, "https": 443, "smtp": 25, "mqtt": 1883, "mysql": 3306, "mariadb": 3306, "postgres": 5432, "postgresql": 5432,
	"amqp": 5672, "redis": 6379, "memcached": 11211, "mongodb": 27017,
}
