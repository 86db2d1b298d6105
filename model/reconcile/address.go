package reconcile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Address is a port of this node at which clients reach a service. It stays while the service's instances are replaced.
type Address struct {
	Host      string
	Port      int
	Name      string   // of the port
	Path      string   // for a Unix socket, its path; "" for a network port
	Instances []string // keys of the instances that may get connections, in order of preference
	Spread    []string // those of Instances that share the connections; nil: the first gets all
	// Protocol is set if two services have the port's number, one for each protocol. There is then an Address for each.
	Protocol state.Protocol
}

// Addresses returns the addresses that a node should have for the given ports, sorted by port. With no ports it returns
// all. An address without instances holds its connections until there is one. ill has the keys of instances whose
// health check fails; they are tried last. well says since when the other instances have been healthy.
func Addresses(s *state.State, self string, ports map[string]int, ill map[string]string, well map[string]time.Time, now time.Time) []Address {
	last := func(r *state.Instance) bool {
		since, seen := well[r.Key]
		return ill[r.Key] != "" || meetsPeers(*r) || r.PerNode && !seen || r.Trial && (!seen || now.Before(CallersAfter(*r, since)))
	}
	all, asked := len(ports) == 0, slices.Collect(maps.Values(ports))
	held := map[int][]*state.Instance{}
	for _, r := range s.Instances.Refs(self + "/") {
		if !r.Spec.Floating {
			continue
		}
		for _, n := range r.Spec.Ports {
			if (all || slices.Contains(asked, n)) && keepsAddress(s, *r) {
				held[n] = append(held[n], r)
			}
		}
	}
	out := slices.Grow([]Address(nil), len(held))
	for _, port := range slices.Sorted(maps.Keys(held)) {
		if boundByItself(s, self, port) {
			continue
		}
		groups := byProtocol(s, held[port], port)
		for _, at := range groups {
			a := addressOf(Reachable(s, at), port, last)
			if len(groups) > 1 {
				a.Protocol = at[0].Publication(a.Name).OnlyProtocol()
			}
			out = append(out, a)
		}
	}
	return out
}

// addressOf returns the address that leads to the given instances. Those for which last is true are tried last.
func addressOf(at []*state.Instance, port int, last func(*state.Instance) bool) Address {
	slices.SortStableFunc(at, func(a, b *state.Instance) int {
		return cmp.Or(rank(a, last)-rank(b, last), cmp.Compare(b.Claim, a.Claim))
	})
	a := Address{Host: at[0].Spec.Host, Port: port, Name: state.PortName(*at[0], port)}
	a.Path = at[0].Spec.Sockets[a.Name]
	var open []*state.Instance
	for _, r := range at {
		if r.Phase == state.Active || r.Phase == state.Lost || r.ServedIn != 0 || wakes(*r) || meetsPeers(*r) { // the process of a lost instance may still run
			a.Instances, open = append(a.Instances, r.Key), append(open, r)
		}
	}
	a.Spread = spread(open, last)
	return a
}

// byProtocol splits the instances that have a port number into the TCP and the UDP service, if two services share the number.
// Otherwise it returns one group. An instance that has both protocols is being replaced, and keeps the port until it has stopped.
func byProtocol(s *state.State, all []*state.Instance, port int) [][]*state.Instance {
	var tcp, udp []*state.Instance
	for _, r := range all {
		switch r.Publication(r.PublishedAt(port)).OnlyProtocol() {
		case state.TCP:
			tcp = append(tcp, r)
		case state.UDP:
			udp = append(udp, r)
		default:
			return [][]*state.Instance{all}
		}
	}
	if len(tcp) == 0 || len(udp) == 0 || !s.SharesNumber(tcp[0], udp[0], port) {
		return [][]*state.Instance{all}
	}
	return [][]*state.Instance{tcp, udp}
}

// Reachable returns those instances of one node's port that its address can lead to. After a change of the node's host, the address
// moves as soon as an instance answers there, even on trial: its dependents start then, and the former host is usually gone.
func Reachable(s *state.State, at []*state.Instance) []*state.Instance {
	if len(at) < 2 {
		return at
	}
	host := s.ListenHost(at[0].Node)
	if !slices.ContainsFunc(at, func(r *state.Instance) bool { return r.Spec.Host == host && r.Answers() }) {
		return at
	}
	return slices.DeleteFunc(slices.Clone(at), func(r *state.Instance) bool { return r.Spec.Host != host })
}

// spread returns the keys of the first instance and its siblings, one for each index; nil if it has none. Those for which last
// is true take part only if there are no others.
func spread(preferred []*state.Instance, last func(*state.Instance) bool) (keys []string) {
	if len(preferred) < 2 {
		return nil
	}
	first, taken := preferred[0], map[int]bool{}
	for _, r := range preferred {
		if !taken[r.Index] && r.System == first.System && r.Service == first.Service && last(r) == last(first) {
			keys, taken[r.Index] = append(keys, r.Key), true
		}
	}
	if len(keys) < 2 {
		return nil
	}
	return keys
}

// wakes reports whether an instance gets connections as soon as it listens, or is started by them. That requires that
// it has proved itself and has no health check.
func wakes(r state.Instance) bool {
	return (r.Phase == state.Starting || r.Phase == state.Sleeping) && r.Slept && r.Spec.Health == nil
}

// meetsPeers reports whether an instance gets connections before it is healthy, because it may need its peers or its dependents for that.
func meetsPeers(r state.Instance) bool {
	return r.HasPeers && r.Phase == state.Starting || r.IsUnready()
}

// CallersAfter returns when an instance on trial starts to get connections: after half of its trial. Most bad versions
// have crashed by then, without losing a request. The second half reveals faults that only show under load.
func CallersAfter(r state.Instance, well time.Time) time.Time { return well.Add(r.Update.Steady / 2) }

// rank orders instances by preference: the newest generation first, then obsolete instances, then those for which last is true.
func rank(r *state.Instance, last func(*state.Instance) bool) int {
	n := 0
	if r.Obsolete {
		n++
	}
	if last(r) {
		n += 2
	}
	return n
}

// keepsAddress reports whether the instance's address should stay open. If the instance has failed for good, connections are refused.
func keepsAddress(s *state.State, r state.Instance) bool {
	switch {
	case r.Obsolete || r.Halted != "":
		return r.Phase.Alive() || r.IsDisplaced()
	case r.Phase == state.Failed: // a rollback will bring its predecessor back
		in, ok := s.Intent(r.System, s.Systems.At(r.System).Intent)
		return ok && in.Outcome == state.Running
	}
	return true
}

// boundByItself reports whether the port may still be bound by an instance that is not Floating.
func boundByItself(s *state.State, node string, port int) bool {
	for r := range s.PortHolders(node, port) {
		if !r.Spec.Floating {
			return true
		}
	}
	return false
}
