package routing

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// collectContainerNetworks records which container networks each service has joined. During a deployment, both the old and the new version count.
func (b *routingTableBuilder) collectContainerNetworks(services []serviceInstances) {
	b.networks, b.members = map[string]map[string][]string{}, map[string][]string{}
	for _, v := range services {
		containers := filterInstances(v.instances, func(r *state.Instance) bool { return r.HasNetworks() && (!r.Obsolete || r.Phase.Alive()) })
		for _, r := range containers {
			if b.networks[v.system] == nil {
				b.networks[v.system] = map[string][]string{}
			}
			for _, name := range b.networksOf(r) {
				b.networks[v.system][v.name] = addToSortedSet(b.networks[v.system][v.name], name)
				b.members[name] = addToSortedSet(b.members[name], v.system)
			}
		}
		if slices.ContainsFunc(containers, func(r *state.Instance) bool { return r.IsImageServer() }) {
			b.table.ImageServers = append(b.table.ImageServers, state.FullName(v.system, v.name))
		}
		// The replicas of a database image are no instances, and may run on any node.
		here := filterInstances(containers, func(r *state.Instance) bool { return r.Node == b.local.Node || r.IsImageServer() })
		if len(here) > 0 {
			b.limitWayOut(v, slices.ContainsFunc(here, func(r *state.Instance) bool { return !r.IsInternal() }))
		}
	}
}

// limitWayOut records how far a service's containers on this node may connect. leadsOut says that one of their networks is not internal.
func (b *routingTableBuilder) limitWayOut(v serviceInstances, leadsOut bool) {
	name, isCopy := state.FullName(v.system, v.name), b.table.Copies.Has(v.system)
	if isCopy || !leadsOut {
		b.table.Internal = append(b.table.Internal, name)
	}
	if !isCopy {
		return
	}
	b.containersOfCopies[v.system] = append(b.containersOfCopies[v.system], name)
	if leadsOut && b.s.Previews.At(v.system).Outgoing {
		b.table.Copies.Outgoing = append(b.table.Copies.Outgoing, name)
	}
}

// withOneOffs adds the one-off containers to their services. They accept no connections, but their networks decide what they may connect to.
func withOneOffs(s *state.State, services []serviceInstances) []serviceInstances {
	for r := range s.OpenOneOffs("") {
		services = slices.Clone(services)
		i := slices.IndexFunc(services, func(v serviceInstances) bool { return v.system == r.System && v.name == r.Service })
		if i < 0 {
			i, services = len(services), append(services, serviceInstances{system: r.System, name: r.Service})
		}
		services[i].instances = append(slices.Clip(services[i].instances), r)
	}
	return services
}

func addToSortedSet(names []string, name string) []string {
	if at, has := slices.BinarySearch(names, name); !has {
		return slices.Insert(names, at, name)
	}
	return names
}

func (b *routingTableBuilder) systemsSharingNetwork(system, service string) (others []string) {
	for _, network := range b.networks[system][service] {
		for _, member := range b.members[network] {
			if member != system {
				others = addToSortedSet(others, member)
			}
		}
	}
	return others
}

// containersDeniedAccess returns the full names of the containers that must not connect to a service's port because they share no network with it. It
// considers the service's own system, the systems that only a shared network admits to the port, and the internal containers of all systems.
// The containers of a copy are denied every port of other systems, whatever that admits.
func (b *routingTableBuilder) containersDeniedAccess(instances []*state.Instance, port string) (names []string) {
	own := b.networks[instances[0].System][instances[0].Service]
	if names = b.containersOfOtherCopies(instances[0].System); len(own) == 0 {
		return names
	}
	neighbours := b.systemsSharingNetwork(instances[0].System, instances[0].Service)
	for system, services := range b.networks {
		isNamed := slices.ContainsFunc(instances, func(r *state.Instance) bool { return slices.Contains(r.Admitted(port), system) })
		isPublic := port != AnyPort && slices.ContainsFunc(instances, func(r *state.Instance) bool { return !r.Closes(port) })
		needsNetwork := system == instances[0].System || !isNamed && !isPublic && slices.Contains(neighbours, system)
		if !needsNetwork && (isNamed || !isPublic || len(b.table.Internal) == 0) {
			continue
		}
		for service, networks := range services {
			name := state.FullName(system, service)
			if (needsNetwork || b.isInternal(name)) && !slices.ContainsFunc(networks, func(n string) bool { return slices.Contains(own, n) }) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (b *routingTableBuilder) isInternal(name string) bool {
	return slices.Contains(b.table.Internal, name)
}

// containersDeniedAt returns the containers that must not connect to a closed port number of this node. Several services hold one number if they
// use different protocols, or during a deployment. A container is then admitted if one of them admits it.
func (b *routingTableBuilder) containersDeniedAt(holders []*state.Instance, port func(*state.Instance) string) (names []string) {
	for i, r := range holders {
		denied := b.containersDeniedAccess([]*state.Instance{r}, port(r))
		if i == 0 {
			names = denied
		}
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.Contains(denied, name) })
	}
	return names
}

// addCrossSystemNames makes a service's short names resolve in the other systems that share a network with it, unless they are ambiguous there.
func (b *routingTableBuilder) addCrossSystemNames() {
	if !slices.ContainsFunc(b.table.Names, func(n Name) bool { return len(b.systemsSharingNetwork(n.System, n.Service)) > 0 }) {
		return
	}
	meanings := map[[2]string]int{} // how many addresses each name would have, by system and name
	for _, n := range b.table.Names {
		for _, system := range append(b.systemsSharingNetwork(n.System, n.Service), n.System) {
			for _, short := range n.Short {
				meanings[[2]string{system, short}]++
			}
		}
	}
	for i := range b.table.Names {
		n := &b.table.Names[i]
		for _, system := range b.systemsSharingNetwork(n.System, n.Service) {
			if n.Abroad == nil {
				n.Abroad = map[string][]string{}
			}
			// Skip names with a dot, which could shadow an internet host name.
			n.Abroad[system] = slices.DeleteFunc(slices.Clone(n.Short), func(short string) bool { return meanings[[2]string{system, short}] > 1 || strings.Contains(short, ".") })
		}
	}
}
