package serving

import (
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// user is an ingress in force that may use a floating address, and asks for it.
type user struct {
	system  string
	ingress state.Ingress
}

func usersOf(s *state.State, a state.Address) (users []user) {
	if a.Floating == nil {
		return nil
	}
	for name, sys := range s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			if a.FloatsFor(name) && slices.Contains(in.Floating, a.IP) {
				users = append(users, user{name, in})
			}
		}
	}
	return users
}

// Holder returns the id of the node that should have an address. A floating one moves only to a node that serves more of its hosts,
// or as many without being drained: each move cuts connections. If no node can serve, it stays.
func Holder(s *state.State, a state.Address) string {
	if a.Floating == nil {
		return a.Node
	}
	users, served := usersOf(s, a), map[string]int{}
	for _, u := range users {
		for _, host := range u.ingress.Hosts {
			for _, v := range Nodes(s, u.system, u.ingress, host) {
				if !v.Fails() {
					served[v.Node]++
				}
			}
		}
	}
	merit := func(id string) int {
		_, unable := AddressObstacle(s, id, a.IP, state.ObstacleAddress)
		switch {
		case served[id] == 0 || unable || !s.Entrances.Has(id) && id != a.Node:
			return 0
		case s.Nodes.At(id).Draining:
			return 2*served[id] - 1
		}
		return 2 * served[id]
	}
	holder := a.Node
	if len(users) == 0 || !s.IsMember(holder) || s.Nodes.At(holder).Left {
		holder = ""
	}
	for _, id := range managersFirst(s, state.SortedKeys(served)) {
		if merit(id) > merit(holder) {
			holder = id
		}
	}
	return holder
}

func managersFirst(s *state.State, ids []string) []string {
	verdicts := make([]Verdict, len(ids))
	for i, id := range ids {
		verdicts[i].Node = id
	}
	sortByName(s, verdicts)
	var managers, workers []string
	for _, v := range verdicts {
		if s.Nodes.At(v.Node).Server {
			managers = append(managers, v.Node)
		} else {
			workers = append(workers, v.Node)
		}
	}
	return append(managers, workers...)
}

// AddressObstacle returns what a node has reported about a floating address.
func AddressObstacle(s *state.State, node, ip string, kind state.ObstacleKind) (state.Obstacle, bool) {
	for _, o := range s.Entrances.At(node).Obstacles {
		if o.Kind == kind && o.Host == ip {
			return o, true
		}
	}
	return state.Obstacle{}, false
}

// isHeld reports whether a floating address leads to a node that has not reported it out of its reach.
func isHeld(s *state.State, a state.Address) bool {
	_, unable := AddressObstacle(s, a.LeadsTo(), a.IP, state.ObstacleAddress)
	_, taken := AddressObstacle(s, a.LeadsTo(), a.IP, state.ObstacleAddressTaken)
	return a.LeadsTo() != "" && !unable && !taken
}

// Claim is a node's part in a floating address.
type Claim struct {
	IP netip.Addr `json:"ip"`
	// Hold is false for a node that only finds out whether it could.
	Hold bool `json:"hold,omitempty"`
	// Routed says that a provider brings the packets. All serving nodes have such an address, so that its hook may take its time.
	Routed bool `json:"routed,omitempty"`
}

// Claims returns a node's parts in the floating addresses.
func Claims(s *state.State, node string) (claims []Claim) {
	for text, a := range s.Addresses.Refs("") {
		ip, err := netip.ParseAddr(text)
		if err == nil && slices.ContainsFunc(usersOf(s, *a), func(u user) bool { return s.Nodes.At(node).Serves(u.system, u.ingress) }) {
			claims = append(claims, Claim{IP: ip, Hold: a.Node == node || a.HasHook(), Routed: a.HasHook()})
		}
	}
	return claims
}

// Steered returns the State in which the leader has moved the floating addresses and changed the DNS records that it keeps.
func Steered(s *state.State) *state.State {
	then := *s
	for ip, a := range s.Addresses.All() {
		if a.Node = Holder(s, a); a.Fault.Reason == "" {
			a.Routed = a.Node
		}
		then.Addresses = then.Addresses.Set(ip, a)
	}
	for _, k := range KeptHosts(&then) {
		records := s.DNSRecords.At(k.Host)
		own, foreign := k.Divide(&then, records.Live)
		if next := k.Candidates(&then, records.Live); len(next) > 0 && len(own) > 0 && records.Fault.Reason == "" {
			then.Arrivals = then.Arrivals.Set(k.Host, state.Arrival{Nodes: next, Elsewhere: len(foreign) > 0})
		}
	}
	return &then
}
