package plan

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Id assignment follows Dynamic Disnix's (reserved until undeployed, a freed number is not used again before the counter wraps).
// There are three differences. A number given to a service on two nodes is chosen on each, so it cannot collide on the second.
// Every search ends after one round through the range. Shared and fixed numbers are left out of every node's private ones.

// allotter allocates numbers that are not reserved yet. The inner maps lead from a number to its holder.
type allotter struct {
	shared   map[string]map[int]string // by resource: numbers of the whole network
	fixed    map[string]map[int]string // by resource: fixed on some node, so private on none
	node     map[string]map[int]string // by resource@node: private or fixed there
	some     map[string]map[int]string // by resource: private or fixed on any node, with one of the holders
	taken    map[string][]int          // by node: ports that other programs have bound
	counters state.Table[int]
	moved    map[string]int  // counters that changed
	usedUp   map[string]bool // by counter: its range has no free number, which was reported

	fixedOn  map[string][]state.Reservation    // by NumberKey: the one or two holders of a fixed number on a node
	canShare func(a, b state.Reservation) bool // nil: no two fixed ports can have one number
}

func newAllotter(s *state.State, ignore func(state.Reservation) bool) *allotter {
	a := &allotter{shared: map[string]map[int]string{}, fixed: map[string]map[int]string{}, node: map[string]map[int]string{},
		some: map[string]map[int]string{}, taken: map[string][]int{}, counters: s.Counters, moved: map[string]int{}, usedUp: map[string]bool{},
		fixedOn: map[string][]state.Reservation{}}
	for id, n := range s.Nodes.All() {
		if len(n.Taken) > 0 {
			a.taken[id] = n.Taken
		}
	}
	for _, r := range s.Reservations.All() {
		if !ignore(r) {
			a.hold(r)
		}
	}
	return a
}

func (a *allotter) hold(r state.Reservation) {
	put := func(m map[string]map[int]string, key string) {
		if m[key] == nil {
			m[key] = map[int]string{}
		}
		m[key][r.Number] = holder(r)
	}
	switch r.Scope {
	case state.PortShared:
		put(a.shared, r.Resource)
	case state.PortFixed:
		put(a.fixed, r.Resource)
		a.fixedOn[r.NumberKey()] = append(a.fixedOn[r.NumberKey()], r)
		fallthrough
	default:
		put(a.node, r.Resource+"@"+r.Node)
		put(a.some, r.Resource)
	}
}

func holder(r state.Reservation) string {
	if r.Name == "" {
		return r.Service
	}
	return r.Service + "." + r.Name
}

// takenFor returns the holder that keeps r from having number n, if there is one.
func (a *allotter) takenFor(r state.Reservation, n int) (string, bool) {
	if h, ok := a.shared[r.Resource][n]; ok {
		return h, true
	}
	if r.Scope == state.PortFixed && a.canSharePortWithHolders(r, n) {
		return "", false
	}
	if r.Scope != state.PortShared {
		h, ok := a.node[r.Resource+"@"+r.Node][n]
		return h, ok
	}
	h, ok := a.some[r.Resource][n]
	return h, ok
}

// strangerHas reports whether a foreign program has bound port n on r's node or, for a shared port, on any of nodes. It
// is always false for a fixed port, because the model demands that number.
func (a *allotter) strangerHas(r state.Reservation, n int, nodes iter.Seq[string]) bool {
	if r.Resource != "ports" || r.Scope == state.PortFixed {
		return false
	}
	if r.Scope != state.PortShared {
		return slices.Contains(a.taken[r.Node], n)
	}
	for node := range nodes {
		if slices.Contains(a.taken[node], n) {
			return true
		}
	}
	return false
}

// next returns the first free number after the last one allocated, and gives up after one pass through the range. If
// none was allocated yet, it starts after before.
func (a *allotter) next(r state.Reservation, within ids.Range, before int) (int, bool) {
	counter := r.Counter()
	last, ok := a.moved[counter]
	if !ok {
		last, ok = a.counters.Get(counter)
	}
	n := within.After(last)
	if !ok {
		n = within.After(before)
	}
	for first := n; len(within) > 0; {
		_, fixed := a.fixed[r.Resource][n] // fixed on any node; keepNumbers still keeps an earlier allocation
		if _, taken := a.takenFor(r, n); !taken && !fixed && !a.strangerHas(r, n, maps.Keys(a.taken)) {
			a.moved[counter] = n
			return n, true
		}
		if n = within.After(n); n == first {
			break
		}
	}
	return 0, false
}

// holders lists the holders of the numbers in a range that is exhausted for r.
func (a *allotter) holders(r state.Reservation, within ids.Range) string {
	const most = 5
	var names []string
	others, n := 0, 0
	for range within.Size() {
		n = within.After(n)
		who, taken := a.takenFor(r, n)
		if !taken {
			who, taken = a.fixed[r.Resource][n]
		}
		if !taken {
			who = "other programs that Isonomia does not manage"
		}
		switch {
		case slices.Contains(names, who):
		case len(names) == most:
			others++
		default:
			names = append(names, who)
		}
	}
	text := strings.Join(names, ", ")
	if others > 0 {
		text += fmt.Sprintf(" and %d others", others)
	}
	return text
}

// reserve gives every placed instance its ports, and every service its uid. Services with the least choice come first,
// so that a number in the model is not given to a service that would take any.
func (c *composer) reserve() {
	if c.in.RollsBack {
		c.keepNumbers(func(key string) state.Reservation { return c.in.held[key] })
	}
	c.keepNumbers(func(key string) state.Reservation { return cmp.Or(c.preferred[key], c.in.State.Reservations.At(key)) })
	c.keepOwners()
	for _, scope := range []state.PortAssign{state.PortFixed, state.PortShared, state.PortPrivate} {
		if scope == state.PortShared && len(c.in.Model.IDs) > 0 {
			takeAssigned(c)
		}
		if scope == state.PortPrivate {
			takeServed(c)
		}
		for _, s := range c.services {
			for _, r := range c.wanted(s) {
				if _, have := c.reserved[r.Key()]; !have && r.Scope == scope {
					c.assign(s, r)
				}
			}
		}
	}
}

// takeAssigned gives each service without a number the one from the model's attribute assigned, if it is free and in range.
func takeAssigned(c *composer) {
	for _, s := range c.services {
		for _, r := range c.wanted(s) {
			assigned, node := c.in.Model.IDs[r.Resource].Assigned, "@"+c.in.State.NodeName(r.Node)
			r.Number = cmp.Or(assigned[holder(r)+node], assigned[holder(r)], assigned[s.Name+node], assigned[s.Name])
			if _, have := c.reserved[r.Key()]; have || r.Number == 0 {
				continue
			}
			switch by, taken := c.numbers.takenFor(r, r.Number); {
			case !c.in.rangeOf(r).Contains(r.Number):
				c.warn("%s does not get its assigned number %d from the ids block, because the number is outside the range of the %s %s, %v", holder(r), r.Number, r.Scope, r.Resource, c.in.rangeOf(r))
			case taken || c.numbers.strangerHas(r, r.Number, slices.Values(c.where[s.Name])):
				c.warn("%s does not get its assigned number %d from the ids block, because %s already uses that number", holder(r), r.Number, cmp.Or(by, "another program"))
			default:
				c.take(r)
			}
		}
	}
}

// takeServed gives each service without a private port the one at which it still serves on that node, if it is free and in range.
// A move releases the port when it is planned. If a later generation takes the move back, the dependents still use that port.
func takeServed(c *composer) {
	for _, s := range c.services {
		if len(s.Ports) == 0 {
			continue
		}
		served := servedPorts(c.in.State, c.in.System, s.Name)
		if len(served) == 0 {
			continue
		}
		for _, r := range c.wanted(s) {
			r.Number = served[r.Key()]
			if _, have := c.reserved[r.Key()]; !have && r.Number != 0 && r.Scope == state.PortPrivate && mayKeep(c, r, r.Number) {
				c.take(r)
			}
		}
	}
}

// servedPorts returns the private ports of a service's obsolete instances that are still active or sleeping, by reservation key.
func servedPorts(s *state.State, system, service string) map[string]int {
	ports := map[string]int{}
	for _, in := range s.ServiceInstances(system, service) {
		if !in.Obsolete || in.Phase != state.Active && in.Phase != state.Sleeping {
			continue
		}
		for name, n := range in.Spec.Ports {
			if in.Spec.Scopes[name] == state.PortPrivate {
				ports[state.Reservation{System: system, Service: service, Name: name, Resource: "ports", Node: in.Node}.Key()] = n
			}
		}
	}
	return ports
}

// idOf returns the reservation, without its number, that a service needs of a resource on a node. A resource with a shared range has one for all nodes.
func (in Compose) idOf(s *config.Service, resource, node string) state.Reservation {
	r := state.Reservation{System: in.System, Service: s.Name, Resource: resource, Scope: state.PortShared}
	if in.rangeOf(r) == nil {
		r.Scope, r.Node = state.PortPrivate, node
	}
	return r
}

// idNumbers returns the numbers that an instance has asked for, by resource.
func idNumbers(c *composer, s *config.Service, node string) map[string]int {
	if len(s.IDs) == 0 {
		return nil
	}
	out := map[string]int{}
	for _, resource := range s.IDs {
		out[resource] = c.reserved[c.in.idOf(s, resource, node).Key()].Number
	}
	return out
}

// sockets returns the paths of an instance's ports that are Unix sockets.
func (in Compose) sockets(s *config.Service, node string) (paths map[string]string) {
	for _, p := range s.Ports {
		if p.Protocol != config.ProtocolUnix {
			continue
		}
		if paths == nil {
			paths = map[string]string{}
		}
		paths[p.Name] = path.Join(in.State.Nodes.At(node).Attributes[state.DataAttribute], types.SocketDir, in.System+"."+s.Name+"."+p.Name)
	}
	return paths
}

// maxSocket bounds the path of a Unix socket, in bytes. The kernel allows 107, and an instance's socket appends its port number.
const maxSocket = 101

// checkSockets refuses Unix sockets that the keeper could not hold.
func checkSockets(c *composer, s *config.Service, spec state.Spec) {
	for _, name := range state.SortedKeys(spec.Sockets) {
		switch path := spec.Sockets[name]; {
		case c.in.Adapt:
		case len(path) > maxSocket:
			c.fail(portRange(s, name), fmt.Sprintf("the socket path %s is longer than %d characters", path, maxSocket), "Give the service or its port a shorter name.")
		case !spec.Floating:
			c.fail(portRange(s, name), fmt.Sprintf("service %q cannot have a Unix socket, because the program binds another port itself", s.Name), `Pass all other ports to the program with self.port.NAME or listen = "fds".`)
		}
	}
}

// wanted lists the reservations that a service needs where it was placed; numbers are filled in only for fixed ones.
func (c *composer) wanted(s *config.Service) []state.Reservation {
	var out []state.Reservation
	for _, p := range s.Ports {
		r := state.Reservation{System: c.in.System, Service: s.Name, Name: p.Name, Resource: "ports", Scope: p.Assign, Number: p.Number}
		if p.Assign == state.PortShared {
			out = append(out, r)
			continue
		}
		for _, node := range c.where[s.Name] {
			r.Node = node
			out = append(out, r)
		}
	}
	for _, resource := range s.IDs {
		if r := c.in.idOf(s, resource, ""); r.Scope == state.PortShared {
			out = append(out, r)
			continue
		}
		for _, node := range c.where[s.Name] {
			out = append(out, c.in.idOf(s, resource, node))
		}
	}
	if types.Of(s.Type).Owner && !slices.Contains(s.IDs, "uids") {
		out = append(out, state.Reservation{System: c.in.System, Service: s.Name, Resource: "uids", Scope: state.PortShared})
	}
	return out
}

// keepOwners keeps the user ids of undeployed services whose state is kept, or that have written to host paths. Otherwise another service
// could become the owner of their files.
func (c *composer) keepOwners() {
	var pathUsers []instanceWithHostPaths
	for _, r := range c.in.State.Reservations.Prefix(c.in.System + "/") {
		if _, wanted := c.reserved[r.Key()]; wanted || r.Resource != "uids" {
			continue
		}
		if pathUsers == nil {
			pathUsers = append([]instanceWithHostPaths{}, c.in.findInstancesWithHostPaths()...)
		}
		hasFiles := slices.ContainsFunc(pathUsers, func(u instanceWithHostPaths) bool { return u.Service == r.Service && u.mayOwnFiles() })
		for range c.in.State.Custody.Prefix(r.System + "/" + r.Service + "/") {
			hasFiles = true
			break
		}
		if hasFiles {
			c.take(r)
		}
	}
}

// keepNumbers keeps the former numbers that the services still want, and that are in range. It runs before any allocation, so that no new service
// takes such a number.
func (c *composer) keepNumbers(former func(key string) state.Reservation) {
	for _, s := range c.services {
		for _, w := range c.wanted(s) {
			_, isKept := c.reserved[w.Key()]
			if have := former(w.Key()); !isKept && have.Resource != "" && have.Scope == w.Scope && mayKeep(c, w, have.Number) { // else it gets a new one
				c.take(have)
			}
		}
	}
}

// mayKeep reports whether the wanted reservation w can have its former number n: the model allows it, and it is free.
func mayKeep(c *composer, w state.Reservation, n int) bool {
	if w.Scope == state.PortFixed && n != w.Number || w.Scope != state.PortFixed && !c.in.rangeOf(w).Contains(n) {
		return false
	}
	_, taken := c.numbers.takenFor(w, n)
	return !taken && !c.numbers.strangerHas(w, n, slices.Values(c.where[w.Service]))
}

func (in Compose) rangeOf(r state.Reservation) ids.Range {
	all, ok := in.Model.IDs[r.Resource]
	if !ok {
		all = config.DefaultIDs(r.Resource)
	}
	if r.Scope == state.PortShared {
		return all.Shared
	}
	if own, ok := all.Nodes[in.State.NodeName(r.Node)]; ok {
		return own
	}
	return all.Private
}

func (c *composer) take(r state.Reservation) {
	c.reserved[r.Key()] = r
	c.numbers.hold(r)
}

func (c *composer) assign(s *config.Service, r state.Reservation) {
	if r.Scope == state.PortFixed {
		if holder, taken := c.numbers.takenFor(r, r.Number); taken {
			hint := "Choose another port number, or pin the two services to different nodes."
			if _, fixed := c.numbers.fixed[r.Resource][r.Number]; fixed && c.usesOtherProtocol(r) {
				hint += " " + portSharingHint
			}
			if _, fixed := c.numbers.fixed[r.Resource][r.Number]; !fixed {
				hint = fmt.Sprintf("%s was assigned that port automatically. Choose another port number%s", holder,
					c.inLanguage(".", fmt.Sprintf(`, or set other ranges in an ids "ports" block in the model of %s.`, holder)))
			}
			c.fail(portRange(s, r.Name), fmt.Sprintf("port %d on %s is taken by %s", r.Number, c.in.State.NodeName(r.Node), holder), hint)
			return
		}
		c.take(r)
		return
	}
	if c.numbers.usedUp[r.Counter()] || c.shouldAbort() {
		return
	}
	last := c.in.Model.IDs[r.Resource].Last
	if r.Scope == state.PortPrivate {
		last = c.in.Model.IDs[r.Resource].LastOn[c.in.State.NodeName(r.Node)]
	}
	n, ok := c.numbers.next(r, c.in.rangeOf(r), last)
	c.assigned(s, r, n, ok)
}

func (c *composer) assigned(s *config.Service, r state.Reservation, n int, ok bool) {
	if !ok {
		c.numbers.usedUp[r.Counter()] = true
		rng := c.in.rangeOf(r)
		c.fail(portRange(s, r.Name), fmt.Sprintf("the %s %s in the range %v are used up, by %s", r.Scope, r.Resource, rng, c.numbers.holders(r, rng)),
			c.inLanguage("Remove one of these services.", fmt.Sprintf("Widen the range with ids %q { %s = ... }, or undeploy one of these services.", r.Resource, r.Scope)))
		return
	}
	r.Number = n
	c.take(r)
}

func portRange(s *config.Service, name string) hcl.Range {
	for _, p := range s.Ports {
		if p.Name == name {
			return p.Range
		}
	}
	return s.Range
}

// portNumbers returns the numbers of an instance's ports and how each was assigned.
func (c *composer) portNumbers(s *config.Service, node string) (map[string]int, map[string]state.PortAssign) {
	if len(s.Ports) == 0 {
		return nil, nil
	}
	numbers, scopes := map[string]int{}, map[string]state.PortAssign{}
	for _, p := range s.Ports {
		r := state.Reservation{System: c.in.System, Service: s.Name, Name: p.Name, Resource: "ports", Node: node}
		if p.Assign == state.PortShared {
			r.Node = ""
		}
		numbers[p.Name], scopes[p.Name] = c.reserved[r.Key()].Number, p.Assign
	}
	return numbers, scopes
}

// reservationChanges compares what the manifest holds with what State holds for the system.
func reservationChanges(in Compose, reserved map[string]state.Reservation) (add []state.Reservation, release []string) {
	for _, key := range state.SortedKeys(reserved) {
		if have, ok := in.State.Reservations.Get(key); !ok || have != reserved[key] {
			add = append(add, reserved[key])
		}
	}
	for key := range in.State.Reservations.Prefix(in.System + "/") {
		if now, ok := reserved[key]; !ok || now != in.State.Reservations.At(key) {
			release = append(release, key)
		}
	}
	slices.Sort(release)
	return add, release
}
