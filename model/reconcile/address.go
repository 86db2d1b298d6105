package reconcile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Address is a number of this node behind which the instances of a service take turns.
type Address struct {
	Host      string
	Port      int
	Name      string   // of the port
	Path      string   // of the Unix socket that it is; "": it is the number itself
	Instances []string // keys of those that may be reached, in the order in which they are to be tried
}

// Addresses returns those that a node should have, in order of their numbers: those of the given ports, or all if no port is given. An address without
// instances holds its callers until there is one. ill has the keys of instances whose health check fails: they are the last to be tried. well says since
// when the others have been seen to run.
func Addresses(s *state.State, self string, ports map[string]int, ill map[string]string, well map[string]time.Time, now time.Time) []Address {
	last := func(r state.Instance) bool {
		since, seen := well[r.Key]
		return ill[r.Key] != "" || r.Trial && (!seen || now.Before(callersAfter(r, since)))
	}
	all, asked := len(ports) == 0, slices.Collect(maps.Values(ports))
	held := map[int][]state.Instance{}
	for _, r := range s.Instances.Prefix(self + "/") {
		if !r.Spec.Floating {
			continue
		}
		for _, n := range r.Spec.Ports {
			if (all || slices.Contains(asked, n)) && keepsAddress(s, r) {
				held[n] = append(held[n], r)
			}
		}
	}
	var out []Address
	for _, port := range slices.Sorted(maps.Keys(held)) {
		if boundByItself(s, self, port) {
			continue
		}
		at := held[port]
		slices.SortStableFunc(at, func(a, b state.Instance) int {
			return cmp.Or(rank(a, last)-rank(b, last), cmp.Compare(b.Claim, a.Claim))
		})
		a := Address{Host: at[0].Spec.Host, Port: port, Name: state.PortName(at[0], port)}
		a.Path = at[0].Spec.Sockets[a.Name]
		for _, r := range at {
			if r.Phase == state.Active || r.Phase == state.Lost || wakes(r) { // what was given up with this node may still run
				a.Instances = append(a.Instances, r.Key)
			}
		}
		out = append(out, a)
	}
	return out
}

// wakes reports whether an instance gets its callers as soon as it listens, or is started by them. It has proved itself, and has
// no check that says more.
func wakes(r state.Instance) bool {
	return (r.Phase == state.Starting || r.Phase == state.Sleeping) && r.Slept && r.Spec.Health == nil
}

// callersAfter returns when an instance on trial gets the callers of the one that it replaces. That is after half of the time in
// which it must be well. Most bad versions have ended by then, and with them nobody's request; what only callers bring to light
// has the other half.
func callersAfter(r state.Instance, well time.Time) time.Time { return well.Add(r.Update.Steady / 2) }

// rank has the newest generation's instances first, and after all others those that are the last to be tried.
func rank(r state.Instance, last func(state.Instance) bool) int {
	n := 0
	if r.Obsolete {
		n++
	}
	if last(r) {
		n += 2
	}
	return n
}

// keepsAddress reports whether callers of the instance should be served, or wait. Where it failed for good they are refused at once.
func keepsAddress(s *state.State, r state.Instance) bool {
	switch {
	case r.Obsolete || r.Halted != "":
		return r.Phase.Alive()
	case r.Phase == state.Failed: // what it replaced comes back
		in, ok := s.Intent(r.System, s.Systems.At(r.System).Intent)
		return ok && in.Outcome == state.Running
	}
	return true
}

// boundByItself reports whether an instance that binds the number itself may still have it.
func boundByItself(s *state.State, node string, port int) bool {
	for r := range s.PortHolders(node, port) {
		if !r.Spec.Floating {
			return true
		}
	}
	return false
}
