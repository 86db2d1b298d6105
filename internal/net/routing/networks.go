package routing

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// findNetworks notes the networks of containers. During a deployment those of both versions count.
func (b *builder) findNetworks(services []serviceInstances) {
	b.networks, b.members = map[string]map[string][]string{}, map[string][]string{}
	for _, v := range services {
		containers := filterInstances(v.instances, func(r *state.Instance) bool { return r.HasNetworks() && (!r.Obsolete || r.Phase.Alive()) })
		for _, r := range containers {
			if b.networks[v.system] == nil {
				b.networks[v.system] = map[string][]string{}
			}
			for _, name := range r.ClusterNetworks() {
				b.networks[v.system][v.name] = withName(b.networks[v.system][v.name], name)
				b.members[name] = withName(b.members[name], v.system)
			}
		}
		here := filterInstances(containers, func(r *state.Instance) bool { return r.Node == b.local.Node })
		if len(here) > 0 && !slices.ContainsFunc(here, func(r *state.Instance) bool { return !r.IsInternal() }) {
			b.table.Internal = append(b.table.Internal, state.FullName(v.system, v.name))
		}
	}
}

// withName adds to a sorted set.
func withName(names []string, name string) []string {
	if at, has := slices.BinarySearch(names, name); !has {
		return slices.Insert(names, at, name)
	}
	return names
}

// neighbours returns the other systems that have a container in a network of a service.
func (b *builder) neighbours(system, service string) (others []string) {
	for _, network := range b.networks[system][service] {
		for _, member := range b.members[network] {
			if member != system {
				others = withName(others, member)
			}
		}
	}
	return others
}

// apart returns the full names of the containers that share no network with a service: those of its system, and of the
// systems that only a network admits to the port.
func (b *builder) apart(instances []*state.Instance, port string) (names []string) {
	system, service := instances[0].System, instances[0].Service
	own := b.networks[system][service]
	guests := slices.DeleteFunc(b.neighbours(system, service), func(guest string) bool {
		return port != AnyPort && slices.ContainsFunc(instances, func(r *state.Instance) bool { return Systems(r.Admitted(port)).Admit(guest) })
	})
	for _, system := range append(guests, system) {
		for other, networks := range b.networks[system] {
			if len(own) > 0 && !slices.ContainsFunc(networks, func(n string) bool { return slices.Contains(own, n) }) {
				names = append(names, state.FullName(system, other))
			}
		}
	}
	slices.Sort(names)
	return names
}

// apartFromServer is apart for the real addresses of an image with replicas, which has one port. It is nil for other services.
func (b *builder) apartFromServer(instances []*state.Instance) []string {
	for _, r := range instances {
		if ports := state.SortedKeys(r.Spec.Ports); r.IsImageServer() && len(ports) > 0 {
			return b.apart([]*state.Instance{r}, ports[0])
		}
	}
	return nil
}

// nameAbroad gives systems the short names of their neighbours, except those that would have two meanings there.
func (b *builder) nameAbroad() {
	if !slices.ContainsFunc(b.table.Names, func(n Name) bool { return len(b.neighbours(n.System, n.Service)) > 0 }) {
		return
	}
	meanings := map[[2]string]int{} // by system and name
	for _, n := range b.table.Names {
		for _, system := range append(b.neighbours(n.System, n.Service), n.System) {
			for _, short := range n.Short {
				meanings[[2]string{system, short}]++
			}
		}
	}
	for i := range b.table.Names {
		n := &b.table.Names[i]
		for _, system := range b.neighbours(n.System, n.Service) {
			if n.Abroad == nil {
				n.Abroad = map[string][]string{}
			}
			// A name with a dot could take the place of one of the internet.
			n.Abroad[system] = slices.DeleteFunc(slices.Clone(n.Short), func(short string) bool { return meanings[[2]string{system, short}] > 1 || strings.Contains(short, ".") })
		}
	}
}
