package routing

import (
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Endpoint is a container as other containers see it. The old and the new instance of an update are the same Endpoint.
type Endpoint struct {
	Addresses state.ContainerAddresses `json:"addresses,omitzero"`
	Networks  []string                 `json:"networks,omitempty"`  // see state.InstanceSpec.ClusterNetworks
	Instances []string                 `json:"instances,omitempty"` // the keys of its instances on this node
	// OneOff marks a container of the command run, which gets none of its service's connections.
	OneOff bool `json:"one_off,omitempty"`
}

// AddressPair has the addresses of two containers in a network that they share.
type AddressPair struct{ From, To netip.Addr }

// OwnAddresses returns the addresses of a container's interface. Its host name resolves to the first.
func OwnAddresses(a state.ContainerAddresses) (all []netip.Addr) {
	if !a.Cluster.IsValid() {
		return []netip.Addr{DefaultContainerAddress}
	}
	for _, subnet := range a.Subnets {
		all = append(all, subnet.Prefix.Addr())
	}
	return append(all, a.Cluster)
}

// PathsTo returns the ways in which e reaches another container, best first. Names resolve by the first, and servers see its From.
func (e Endpoint) PathsTo(other Endpoint) (paths []AddressPair) {
	if !e.Addresses.Cluster.IsValid() || !other.Addresses.Cluster.IsValid() || !e.sharesNetwork(other) {
		return nil
	}
	for _, own := range e.Addresses.Subnets {
		for _, theirs := range other.Addresses.Subnets {
			if own.Network == theirs.Network {
				paths = append(paths, AddressPair{own.Prefix.Addr(), theirs.Prefix.Addr()})
			}
		}
	}
	return append(paths, AddressPair{e.Addresses.Cluster, other.Addresses.Cluster})
}

func (e Endpoint) sharesNetwork(other Endpoint) bool {
	return slices.ContainsFunc(e.Networks, func(network string) bool { return slices.Contains(other.Networks, network) })
}

// AddressFor returns what the name resolves to for a container: the address of the service's only container if the two share a network, and otherwise
// the virtual address.
func (n Name) AddressFor(caller Endpoint) netip.Addr {
	if n.Container != nil {
		if paths := caller.PathsTo(*n.Container); len(paths) > 0 {
			return paths[0].To
		}
	}
	return n.Address
}

// Directory finds containers in a table's names. The zero Directory is empty.
type Directory struct {
	byAddress   map[networkAddress]Name
	byInstance  map[string]Name
	toContainer map[netip.Addr]bool
}

// networkAddress is an address in a network with a subnet of its own, or in state.ContainerRange if network is empty.
type networkAddress struct {
	network string
	address netip.Addr
}

// NewDirectory indexes the containers among names.
func NewDirectory(names []Name) Directory {
	d := Directory{map[networkAddress]Name{}, map[string]Name{}, map[netip.Addr]bool{}}
	services := map[[2]string]bool{}
	for _, n := range names {
		if n.Container == nil {
			continue
		}
		if !n.Container.OneOff {
			services[[2]string{n.System, n.Service}] = true
		}
		if cluster := n.Container.Addresses.Cluster; cluster.IsValid() {
			d.byAddress[networkAddress{address: cluster}] = n
		}
		for _, subnet := range n.Container.Addresses.Subnets {
			d.byAddress[networkAddress{subnet.Network, subnet.Prefix.Addr()}] = n
		}
		for _, key := range n.Container.Instances {
			d.byInstance[key] = n
		}
	}
	for _, n := range names {
		d.toContainer[n.Address] = services[[2]string{n.System, n.Service}]
	}
	return d
}

// ByAddress returns the container that has an address of state.ContainerRange.
func (d Directory) ByAddress(cluster netip.Addr) (Name, bool) {
	n, ok := d.byAddress[networkAddress{address: cluster}]
	return n, ok
}

// ByInstance returns the container of an instance on this node.
func (d Directory) ByInstance(key string) (Name, bool) {
	n, ok := d.byInstance[key]
	return n, ok
}

// At returns the container that a caller means by an address, and whether the two share a network. The caller's own subnets come first.
func (d Directory) At(caller Endpoint, address netip.Addr) (n Name, isShared bool) {
	for _, network := range caller.Networks {
		if n, ok := d.byAddress[networkAddress{network, address}]; ok {
			return n, true
		}
	}
	n, ok := d.ByAddress(address)
	return n, ok && caller.sharesNetwork(*n.Container)
}

// LeadsToContainers reports whether only containers answer at a virtual address.
func (d Directory) LeadsToContainers(virtual netip.Addr) bool { return d.toContainer[virtual] }

// addEndpoints lists the containers of the service that has the name at the given index. An only container becomes part of that name. Each of several
// gets a virtual address without host names, whose route leads to that container alone.
func (b *routingTableBuilder) addEndpoints(index int, instances []*state.Instance) {
	if slices.ContainsFunc(instances, func(r *state.Instance) bool { return !hasOwnNetwork(r) && (!r.Obsolete || r.Phase.Alive()) }) {
		return // only the virtual address leads to instances in the node's network
	}
	var order []netip.Addr
	service, replicas, allHaveOne := b.table.Names[index], map[netip.Addr][]*state.Instance{}, true
	for _, r := range instances {
		switch cluster := b.s.ContainerAddresses(r.InstanceSpec).Cluster; {
		case cluster.IsValid():
			if replicas[cluster] = append(replicas[cluster], r); len(replicas[cluster]) == 1 {
				order = append(order, cluster)
			}
		case r.HasOwnAddress(): // it was deployed before State had addresses, and is listed only as a client
			if allHaveOne = allHaveOne && r.Obsolete; r.Node == b.local.Node {
				b.table.Names = append(b.table.Names, Name{Address: service.Address, System: r.System, Service: r.Service, Container: b.endpointOf([]*state.Instance{r})})
			}
		}
	}
	if len(order) == 1 && allHaveOne {
		b.table.Names[index].Container = b.endpointOf(replicas[order[0]])
		return
	}
	for _, cluster := range order {
		name := Name{Address: b.allocateVirtualAddress(cluster.String()), System: service.System, Service: service.Service, Container: b.endpointOf(replicas[cluster])}
		b.table.Names = append(b.table.Names, name)
		b.addUndeclaredPortRoute(name, cluster, replicas[cluster])
		if b.hasContainers {
			b.addPingPresence(name, replicas[cluster], b.table.Routes[len(b.table.Routes)-1:])
		}
	}
}

// addOneOffEndpoints lists the one-off containers. No route leads to them.
func (b *routingTableBuilder) addOneOffEndpoints() {
	for r := range b.s.OpenOneOffs("") {
		if r.HasOwnAddress() {
			name := Name{Address: b.allocateVirtualAddress(r.Key), System: r.System, Service: r.Service, Container: b.endpointOf([]*state.Instance{r})}
			name.Container.OneOff = true
			b.table.Names = append(b.table.Names, name)
		}
	}
}

// endpointOf describes the instances that have one address. During an update, the networks of both versions count.
func (b *routingTableBuilder) endpointOf(instances []*state.Instance) *Endpoint {
	e := &Endpoint{}
	for _, r := range instances {
		if !r.Obsolete || !e.Addresses.Cluster.IsValid() {
			e.Addresses = b.s.ContainerAddresses(r.InstanceSpec)
		}
		if r.Node == b.local.Node {
			e.Instances = append(e.Instances, r.Key)
		}
		if r.Obsolete && !r.Phase.Alive() {
			continue
		}
		for _, network := range r.ClusterNetworks() {
			e.Networks = addToSortedSet(e.Networks, network)
		}
	}
	return e
}
