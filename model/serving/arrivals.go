package serving

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Loss names the nodes at which visitors of a host arrive, and are not served.
type Loss struct {
	Nodes []Verdict
	Total bool // they have no other way in
	ByDNS bool // other nodes could serve them, but the host's records lead to these
}

// LossOf judges a host of an ingress. Where an address leads to no known node, only the failure of all nodes is sure to be a loss.
func LossOf(s *state.State, system string, in state.Ingress, host string) Loss {
	verdicts := Nodes(s, system, in, host)
	if !slices.ContainsFunc(verdicts, func(v Verdict) bool { return !v.Fails() }) {
		return Loss{Nodes: verdicts, Total: len(verdicts) > 0}
	}
	arrival := ArrivalOf(s, in, host)
	loss, ways := Loss{ByDNS: true}, Entries(arrival)
	for _, id := range ways {
		// A living node that does not serve the host may have a balancer that does.
		if i := slices.IndexFunc(verdicts, func(v Verdict) bool { return v.Node == id }); i >= 0 && verdicts[i].Fails() {
			loss.Nodes = append(loss.Nodes, verdicts[i])
		} else if !s.IsMember(id) || s.Nodes.At(id).Down {
			loss.Nodes = append(loss.Nodes, Verdict{Node: id, Obstacle: state.Obstacle{Kind: Gone}})
		}
	}
	sortByName(s, loss.Nodes)
	loss.Total = len(ways) > 0 && len(loss.Nodes) == len(ways) && !arrival.Elsewhere
	return loss
}

// ArrivalOf says at which nodes the visitors of a host arrive now. A floating address moves faster than the leader looks hosts up.
// If the host's name is not known to lead to a node, as behind a router, its visitors are taken to come by its floating addresses.
func ArrivalOf(s *state.State, in state.Ingress, host string) state.Arrival {
	arrival := s.Arrivals.At(host)
	if s.Addresses.Len() == 0 {
		return arrival
	}
	addresses := state.SortedKeys(arrival.Nodes)
	if len(addresses) == 0 && len(in.Floating) > 0 {
		addresses, arrival.Elsewhere = in.Floating, false
	}
	nodes := map[string]string{}
	for _, ip := range addresses {
		if node := cmp.Or(s.Addresses.At(ip).LeadsTo(), arrival.Nodes[ip]); node != "" {
			nodes[ip] = node
		}
	}
	arrival.Nodes = nodes
	return arrival
}

// Entries returns the sorted ids of the nodes to which a host's records lead.
func Entries(a state.Arrival) []string { return slices.Compact(slices.Sorted(maps.Values(a.Nodes))) }

// Attribute says where the addresses of a host lead. local has the addresses of the machines that were asked and answered, by node id.
// A node that did not answer keeps the addresses that it had, unless another has them now.
func Attribute(s *state.State, host string, addresses []netip.Addr, local map[string][]netip.Addr) state.Arrival {
	arrival, before := state.Arrival{Nodes: map[string]string{}}, s.Arrivals.At(host).Nodes
	for _, address := range addresses {
		text := address.String()
		var announced, found []string
		for id, n := range s.Nodes.Refs("") {
			if n.Host == text && !n.Removed && !n.Left {
				announced = append(announced, id)
			} else if slices.Contains(local[id], address) {
				found = append(found, id)
			}
		}
		owners := announced
		if len(owners) == 0 {
			owners = found
		}
		if stated := s.Addresses.At(text).LeadsTo(); stated != "" {
			owners = []string{stated}
		}
		if _, answered := local[before[text]]; len(owners) == 0 && before[text] != "" && !answered {
			owners = []string{before[text]}
		}
		if len(owners) == 1 {
			arrival.Nodes[text] = owners[0]
		} else {
			arrival.Elsewhere = true
		}
	}
	return arrival
}
