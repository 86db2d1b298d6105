package serving

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Kept is a host whose address records the leader keeps.
type Kept struct {
	Host    string
	System  string
	Ingress state.Ingress
}

// KeptHosts returns those of the ingresses that are in force.
func KeptHosts(s *state.State) (hosts []Kept) {
	for name, sys := range s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			for _, host := range in.Hosts {
				if in.KeepsRecords() {
					hosts = append(hosts, Kept{host, name, in})
				}
			}
		}
	}
	return hosts
}

// Eligible returns all addresses that the host's records could have, each with the id of its node; a floating one has none.
func (k Kept) Eligible(s *state.State) map[string]string {
	if len(k.Ingress.Floating) == 0 {
		return AddressesOf(s, k.System, k.Ingress)
	}
	floating := map[string]string{}
	for _, ip := range k.Ingress.Floating {
		if s.Addresses.At(ip).FloatsFor(k.System) {
			floating[ip] = ""
		}
	}
	return floating
}

// standing ranks the nodes for a record.
type standing int

const (
	unfit          standing = iota
	lastResort              // a drained node serves those who come
	awaitsTheirCA           // the CA must find a node before any can serve
	fitForVisitors          // it serves
)

// Candidates returns the eligible addresses of the nodes that stand best. It is empty if no node can serve. live has the
// host's records: a node of which nothing is known gets none, and loses none.
func (k Kept) Candidates(s *state.State, live []string) map[string]string {
	addresses := k.Eligible(s)
	if len(k.Ingress.Floating) > 0 {
		maps.DeleteFunc(addresses, func(ip, _ string) bool { return !isHeld(s, s.Addresses.At(ip)) })
		return addresses
	}
	verdicts := map[string]Verdict{}
	for _, v := range Nodes(s, k.System, k.Ingress, k.Host) {
		verdicts[v.Node] = v
	}
	standings, best := map[string]standing{}, lastResort
	for ip, node := range addresses {
		standings[ip] = k.standingOf(s, verdicts[node], slices.Contains(live, ip))
		best = max(best, standings[ip])
	}
	maps.DeleteFunc(addresses, func(ip, _ string) bool { return standings[ip] < best })
	return addresses
}

func (k Kept) standingOf(s *state.State, v Verdict, published bool) standing {
	_, byDNS := k.Ingress.Challenger()
	visitedByCA := k.Ingress.TLS.Mode == state.TLSAuto && !byDNS
	switch {
	case v.Fails(), (v.Unknown || !s.Entrances.Has(v.Node)) && !published, v.Kind == Uncertified && !visitedByCA:
		return unfit
	case s.Nodes.At(v.Node).Draining:
		return lastResort
	case v.Kind == Uncertified:
		return awaitsTheirCA
	}
	return fitForVisitors
}

// Divide sorts the values of the host's records into the cluster's, each with the id of its node, and foreign ones. A record that a
// person has made for a node is the cluster's.
func (k Kept) Divide(s *state.State, live []string) (own map[string]string, foreign []string) {
	known := k.Eligible(s)
	for value, node := range s.DNSRecords.At(k.Host).Own {
		if _, eligible := known[value]; !eligible {
			known[value] = node
		}
	}
	for id, n := range s.Nodes.Refs("") { // also those that do not serve this ingress
		if _, has := known[n.Host]; !has && n.Server && !n.Removed {
			known[n.Host] = id
		}
	}
	own = map[string]string{}
	for _, value := range live {
		if node, is := known[value]; is {
			own[value] = node
		} else {
			foreign = append(foreign, value)
		}
	}
	return own, foreign
}

// FollowsKeptHost reports whether the host is a CNAME for another host of its system whose records the cluster keeps, as www often is.
func (k Kept) FollowsKeptHost(s *state.State) bool {
	live := s.DNSRecords.At(k.Host).Live
	return len(live) == 1 && IsAlias(live[0]) && slices.ContainsFunc(KeptHosts(s), func(other Kept) bool {
		return other.System == k.System && other.Host == strings.TrimSuffix(live[0], ".")
	})
}

// Change is one round of writes to a host's records. Delete comes first.
type Change struct{ Delete, Add []string }

// IsZero reports whether there is nothing to write.
func (c Change) IsZero() bool { return len(c.Delete)+len(c.Add) == 0 }

// NextChange returns the writes that bring the records closer to wanted. An address goes only once a wanted one is seen, so no
// failure leaves the host without any. A host with only foreign records is somebody else's site, and gets none beside them.
func NextChange(own map[string]string, foreign []string, wanted map[string]string) (c Change) {
	if len(wanted) == 0 || len(own) == 0 && len(foreign) > 0 {
		return c
	}
	for _, value := range state.SortedKeys(wanted) {
		if _, live := own[value]; !live {
			c.Add = append(c.Add, value)
		}
	}
	hasSuccessor := func(value string) bool {
		heirs := slices.DeleteFunc(state.SortedKeys(wanted), func(ip string) bool { return !isSameFamily(ip, value) })
		if len(heirs) == 0 {
			heirs = state.SortedKeys(wanted)
		}
		return slices.ContainsFunc(heirs, func(ip string) bool { return !slices.Contains(c.Add, ip) })
	}
	for _, value := range state.SortedKeys(own) {
		if _, stays := wanted[value]; !stays && (hasSuccessor(value) || IsAlias(value)) { // a name with a CNAME takes no other record
			c.Delete = append(c.Delete, value)
		}
	}
	return c
}

// IsAlias reports whether the value of a record is the target of a CNAME.
func IsAlias(value string) bool {
	_, err := netip.ParseAddr(value)
	return err != nil
}

func (k Kept) whyStay(s *state.State, node string) string {
	records := s.DNSRecords.At(k.Host)
	next := k.Candidates(s, records.Live)
	if len(next) == 0 || slices.Contains(slices.Collect(maps.Values(next)), node) {
		return ""
	}
	why := ""
	for value, owner := range records.Own {
		if owner == node && slices.Contains(records.Live, value) {
			return withFault("the DNS records of "+k.Host+" still point to the node", records.Fault)
		} else if owner == node {
			why = fmt.Sprintf("DNS resolvers may still cache the node's address for %s, for up to %s", k.Host, quantity.Duration(k.Ingress.DNS.TTL))
		}
	}
	return why
}
