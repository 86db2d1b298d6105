package serving

import (
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// floatingAddressUser is a deployed ingress that requests a floating address, and is allowed to use it.
type floatingAddressUser struct {
	system  string
	ingress state.Ingress
}

func ingressesUsingAddress(s *state.State, a state.Address) (users []floatingAddressUser) {
	if a.Floating == nil {
		return nil
	}
	for name, sys := range s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			if a.FloatsFor(name) && slices.Contains(in.Floating, a.IP) {
				users = append(users, floatingAddressUser{name, in})
			}
		}
	}
	return users
}

// Holder returns the id of the node that should have an address. Each move breaks connections, so a floating address moves only to a node that serves
// more of its host names, or as many without being drained. If no node can serve, the address stays where it is.
func Holder(s *state.State, a state.Address) string {
	if a.Floating == nil {
		return a.Node
	}
	users, served := ingressesUsingAddress(s, a), map[string]int{}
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
	for _, id := range sortManagersFirst(s, state.SortedKeys(served)) {
		if merit(id) > merit(holder) {
			holder = id
		}
	}
	return holder
}

func sortManagersFirst(s *state.State, ids []string) []string {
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

// AddressObstacle returns the fault of the given kind that a node has reported about a floating address.
func AddressObstacle(s *state.State, node, ip string, kind state.ObstacleKind) (state.Obstacle, bool) {
	for _, o := range s.Entrances.At(node).Obstacles {
		if o.Kind == kind && o.Host == ip {
			return o, true
		}
	}
	return state.Obstacle{}, false
}

func isFloatingAddressWorking(s *state.State, a state.Address) bool {
	_, unable := AddressObstacle(s, a.LeadsTo(), a.IP, state.ObstacleAddress)
	_, taken := AddressObstacle(s, a.LeadsTo(), a.IP, state.ObstacleAddressTaken)
	return a.LeadsTo() != "" && !unable && !taken
}

// Claim tells a node what to do with one floating IP address.
type Claim struct {
	IP netip.Addr `json:"ip"`
	// Hold is set if the node must configure the address. Otherwise the node only checks whether it could.
	Hold bool `json:"hold,omitempty"`
	// Routed is set if the hosting provider routes the address. All serving nodes then configure it, so it does not matter how long the hook takes.
	Routed bool `json:"routed,omitempty"`
}

// Claims returns what a node must do for each floating address of the ingresses that it serves.
func Claims(s *state.State, node string) (claims []Claim) {
	for text, a := range s.Addresses.Refs("") {
		ip, err := netip.ParseAddr(text)
		if err == nil && slices.ContainsFunc(ingressesUsingAddress(s, *a), func(u floatingAddressUser) bool { return s.Nodes.At(node).Serves(u.system, u.ingress) }) {
			claims = append(claims, Claim{IP: ip, Hold: a.Node == node || a.HasHook(), Routed: a.HasHook()})
		}
	}
	return claims
}

// Steered returns a copy of s as it will be once the leader has moved the floating addresses and updated the DNS records that it manages.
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
