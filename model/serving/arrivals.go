package serving

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Loss lists the nodes that clients of a host name are sent to, but that cannot serve them.
type Loss struct {
	Nodes []Verdict
	Total bool // no other node receives the host's clients, so all of them fail
	ByDNS bool // other nodes could serve the clients, but the host's DNS records point to the failing nodes
}

// LossOf returns the nodes at which clients of an ingress host fail. If the host resolves to an address outside the cluster, a loss is certain only
// when all nodes fail.
func LossOf(s *state.State, system string, in state.Ingress, host string) Loss {
	verdicts := Nodes(s, system, in, host)
	if !slices.ContainsFunc(verdicts, func(v Verdict) bool { return !v.Fails() }) {
		return Loss{Nodes: verdicts, Total: len(verdicts) > 0}
	}
	arrival := ArrivalOf(s, in, host)
	loss, ways := Loss{ByDNS: true}, Entries(arrival)
	for _, id := range ways {
		// A running node that does not serve the host is no loss, because a load balancer on it may serve the host.
		if i := slices.IndexFunc(verdicts, func(v Verdict) bool { return v.Node == id }); i >= 0 && verdicts[i].Fails() {
			loss.Nodes = append(loss.Nodes, verdicts[i])
		} else if !s.IsMember(id) || s.Nodes.At(id).Down {
			loss.Nodes = append(loss.Nodes, Verdict{Node: id, Kind: Gone})
		}
	}
	sortByName(s, loss.Nodes)
	loss.Total = len(ways) > 0 && len(loss.Nodes) == len(ways) && !arrival.Elsewhere
	return loss
}

// ArrivalOf returns the nodes that clients of a host name currently reach. It uses the current holder of each floating address, which moves faster
// than the leader repeats its DNS lookups. If the name resolves to no known node, as behind a router, clients are assumed to use the floating
// addresses.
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

// Entries returns the sorted ids of the nodes that a host's DNS records point to.
func Entries(a state.Arrival) []string { return slices.Compact(slices.Sorted(maps.Values(a.Nodes))) }

// Attribute maps the resolved addresses of a host name to nodes. local has the interface addresses of the nodes that answered, by node id. A node
// that did not answer keeps its previous addresses, unless another node has them now.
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
