package routing

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// Directory finds host names and containers in a table's names. The zero Directory is empty.
type Directory struct {
	byAddress   map[networkAddress]Name
	byInstance  map[string]Name
	toContainer map[netip.Addr]bool
	byHost      map[string][]*Name        // by host name in lower case
	replicas    map[[2]string][]*Endpoint // by system and service
}

// networkAddress is an address in a network with a subnet of its own, or in state.ContainerRange if network is empty.
type networkAddress struct {
	network string
	address netip.Addr
}

// NewDirectory indexes names, and keeps pointers into them.
func NewDirectory(names []Name) Directory {
	d := Directory{map[networkAddress]Name{}, map[string]Name{}, map[netip.Addr]bool{}, map[string][]*Name{}, map[[2]string][]*Endpoint{}}
	for i, n := range names {
		for _, host := range n.In(n.System) {
			d.byHost[host] = append(d.byHost[host], &names[i])
		}
		if n.Container == nil {
			continue
		}
		if !n.Container.OneOff {
			service := [2]string{n.System, n.Service}
			d.replicas[service] = append(d.replicas[service], n.Container)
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
		d.toContainer[n.Address] = len(d.replicas[[2]string{n.System, n.Service}]) > 0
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
	return n, ok && caller.isInOneOf(n.Container.Networks)
}

// LeadsToContainers reports whether only containers answer at a virtual address.
func (d Directory) LeadsToContainers(virtual netip.Addr) bool { return d.toContainer[virtual] }

// Resolve returns what a host name in lower case means to a caller in a system, or nil. As under Docker, a container means a service in one of its
// networks, and may append that network's name. Among several, its own system's service wins. Other systems' services are ambiguous.
func (d Directory) Resolve(host, system string, caller Endpoint) *Name {
	var apart *Name
	var foreign []*Name
	for _, n := range d.byHost[host] {
		isNeighbour := caller.isInOneOf(n.Networks)
		switch isOwn := n.System == system || strings.EqualFold(host, n.Full); {
		case isOwn && (isNeighbour || len(n.Networks) == 0):
			return n
		case isNeighbour && !strings.Contains(host, "."): // with a dot, another system could shadow an internet host name
			if !slices.Contains(foreign, n) {
				foreign = append(foreign, n)
			}
		case len(caller.Networks) > 0 && !isNeighbour && strings.Contains(host, ".") && !strings.EqualFold(host, n.Full):
			// The container cannot connect to this service, but perhaps to the host that has the name in DNS.
		case slices.Contains(n.In(system), host):
			apart = cmp.Or(apart, n)
		}
	}
	if len(foreign) == 1 {
		return foreign[0]
	}
	if apart != nil {
		return apart
	}
	for _, network := range caller.Networks {
		if short, ok := strings.CutSuffix(host, "."+strings.ToLower(network)); ok && strings.Contains(network, "_") { // a name such as com must not hide the internet
			if n := d.Resolve(short, system, Endpoint{Networks: []string{network}}); n != nil && slices.Contains(n.Networks, network) {
				return n
			}
		}
	}
	return nil
}

// NamesFor returns the names as a container sees them: each with the address that it gets, and with the short host names that mean it.
func (d Directory) NamesFor(names []Name, system string, caller Endpoint) []Name {
	seen := make([]Name, len(names))
	for i, n := range names {
		seen[i] = Name{Address: n.AddressFor(caller), System: system, Full: n.Full}
		for _, host := range n.Short {
			if d.Resolve(strings.ToLower(host), system, caller) == &names[i] {
				seen[i].Short = append(seen[i].Short, host)
			}
		}
	}
	return seen
}

// AddressesFor returns the answer to a DNS query for a name. For a service with replicas that is the address of each running one, as under Docker,
// because programs find their peers by such a query. Other programs read the hosts file first, and get the virtual address.
func (d Directory) AddressesFor(n *Name, caller Endpoint) (all []netip.Addr) {
	if n.Container == nil && n.Node == "" && len(n.Networks) > 0 {
		for _, replica := range d.replicas[[2]string{n.System, n.Service}] {
			paths := caller.PathsTo(*replica)
			if len(paths) == 0 { // only the virtual address leads to all of them
				return []netip.Addr{n.Address}
			} else if replica.Runs {
				all = append(all, paths[0].To)
			}
		}
	}
	if len(all) == 0 {
		return []netip.Addr{n.AddressFor(caller)}
	}
	return all
}
