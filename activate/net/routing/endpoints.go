package routing

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Endpoint is a container as other containers see it. The old and the new instance of an update are the same Endpoint.
type Endpoint struct {
	Addresses state.ContainerAddresses `json:"addresses,omitzero"`
	Networks  []string                 `json:"networks,omitempty"`  // see state.InstanceSpec.ClusterNetworks
	Instances []string                 `json:"instances,omitempty"` // the keys of its instances on this node
	// OneOff marks a container of the command run, which gets none of its service's connections.
	OneOff bool `json:"one_off,omitempty"`
	Runs   bool `json:"runs,omitempty"` // it has started, on a node that is up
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
	if !e.Addresses.Cluster.IsValid() || !other.Addresses.Cluster.IsValid() || !e.isInOneOf(other.Networks) {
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

func (e Endpoint) isInOneOf(networks []string) bool {
	return slices.ContainsFunc(e.Networks, func(network string) bool { return slices.Contains(networks, network) })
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

// addEndpoints lists the containers of the service that has the name at the given index. An only container becomes part of that name. Each of several
// gets a name of its own, whose route leads to that container alone.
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
	slices.SortStableFunc(order, func(x, y netip.Addr) int { return b.compareReplicas(replicas[x], replicas[y]) })
	first := slices.IndexFunc(service.Short, service.isNameOfFirstContainer)
	if first >= 0 && len(order) > 0 && allHaveOne {
		b.table.Names[index].Short = slices.Delete(slices.Clone(service.Short), first, first+1)
	}
	for i, cluster := range order {
		name := Name{Address: b.allocateVirtualAddress(cluster.String()), System: service.System, Service: service.Service, Networks: service.Networks,
			Container: b.endpointOf(replicas[cluster])}
		if first >= 0 && allHaveOne {
			name.Short = append(name.Short, strings.TrimSuffix(service.Short[first], "1")+strconv.Itoa(i+1))
		}
		if own := name.Container.Addresses.Hostname; own != "" {
			name.Full, name.Short = state.FullName(service.System, own), append(name.Short, own)
		}
		b.table.Names = append(b.table.Names, name)
		b.addUndeclaredPortRoute(name, cluster, replicas[cluster])
		if b.hasContainers {
			b.addPingPresence(name, replicas[cluster], b.table.Routes[len(b.table.Routes)-1:])
		}
	}
}

// compareReplicas orders the instances of two replicas as ps numbers them: by node and index, and those that an update removes last.
func (b *routingTableBuilder) compareReplicas(x, y []*state.Instance) int {
	current := func(all []*state.Instance) (r *state.Instance, removed int) {
		if i := slices.IndexFunc(all, func(r *state.Instance) bool { return !r.Obsolete }); i >= 0 {
			return all[i], 0
		}
		return all[0], 1
	}
	r, isRemoved := current(x)
	other, isOtherRemoved := current(y)
	return cmp.Or(isRemoved-isOtherRemoved, cmp.Compare(b.s.NodeName(r.Node), b.s.NodeName(other.Node)), r.Index-other.Index)
}

// isNameOfFirstContainer recognises the alias PROJECT-SERVICE-1, which a Compose service has. The alias has the file's spelling of the service.
func (n Name) isNameOfFirstContainer(alias string) bool {
	return strings.HasSuffix(strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(alias)), "-"+n.Service+"-1")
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
		e.Runs = e.Runs || (r.Phase == state.Starting || r.Phase == state.Active) && r.Exit == nil && !slices.Contains(b.down, r.Node)
		for _, network := range b.networksOf(r) {
			e.Networks = addToSortedSet(e.Networks, network)
		}
	}
	return e
}
