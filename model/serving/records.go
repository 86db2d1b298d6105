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

// Kept is a host name whose DNS address records the leader manages.
type Kept struct {
	Host    string
	System  string
	Ingress state.Ingress
}

// KeptHosts returns the host names of all deployed ingresses whose DNS records the cluster manages.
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

// Eligible returns all addresses that the host's DNS records could contain, each mapped to its node's id, or to "" for a floating address.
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

// dnsNodeSuitability ranks how suitable a node is for a host's DNS records. Higher is better.
type dnsNodeSuitability int

const (
	dnsRankUnsuitable          dnsNodeSuitability = iota
	dnsRankDrained                                // the node is drained, but still serves clients that reach it
	dnsRankAwaitingCertificate                    // there is no certificate yet, and the CA must reach a node to issue one
	dnsRankServing
)

// Candidates returns the eligible addresses of the most suitable nodes, or none if no node can serve. live has the host's current DNS records: a node
// with unknown status neither gains nor loses a record.
func (k Kept) Candidates(s *state.State, live []string) map[string]string {
	addresses := k.Eligible(s)
	if len(k.Ingress.Floating) > 0 {
		maps.DeleteFunc(addresses, func(ip, _ string) bool { return !isFloatingAddressWorking(s, s.Addresses.At(ip)) })
		return addresses
	}
	verdicts := map[string]Verdict{}
	for _, v := range Nodes(s, k.System, k.Ingress, k.Host) {
		verdicts[v.Node] = v
	}
	standings, best := map[string]dnsNodeSuitability{}, dnsRankDrained
	for ip, node := range addresses {
		standings[ip] = k.rankNodeForDNS(s, verdicts[node], slices.Contains(live, ip))
		best = max(best, standings[ip])
	}
	maps.DeleteFunc(addresses, func(ip, _ string) bool { return standings[ip] < best })
	return addresses
}

func (k Kept) rankNodeForDNS(s *state.State, v Verdict, published bool) dnsNodeSuitability {
	_, byDNS := k.Ingress.Challenger()
	visitedByCA := k.Ingress.TLS.Mode == state.TLSAuto && !byDNS
	switch {
	case v.Fails(), (v.Unknown || !s.Entrances.Has(v.Node)) && !published, v.Kind == Uncertified && !visitedByCA:
		return dnsRankUnsuitable
	case s.Nodes.At(v.Node).Draining:
		return dnsRankDrained
	case v.Kind == Uncertified:
		return dnsRankAwaitingCertificate
	}
	return dnsRankServing
}

// Divide splits the values of the host's DNS records into the cluster's own, mapped to node ids, and foreign ones. A record that a user created for a
// cluster node counts as the cluster's own.
func (k Kept) Divide(s *state.State, live []string) (own map[string]string, foreign []string) {
	known := k.Eligible(s)
	for value, node := range s.DNSRecords.At(k.Host).Own {
		if _, eligible := known[value]; !eligible {
			known[value] = node
		}
	}
	for id, n := range s.Nodes.Refs("") { // a manager's address counts as the cluster's own, even if that manager does not serve this ingress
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

// FollowsKeptHost reports whether the host is a CNAME for another host of its system whose DNS records the cluster manages, as www often is.
func (k Kept) FollowsKeptHost(s *state.State) bool {
	live := s.DNSRecords.At(k.Host).Live
	return len(live) == 1 && IsAlias(live[0]) && slices.ContainsFunc(KeptHosts(s), func(other Kept) bool {
		return other.System == k.System && other.Host == strings.TrimSuffix(live[0], ".")
	})
}

// Change is one batch of updates to a host's DNS records. The deletions are applied first.
type Change struct{ Delete, Add []string }

// IsZero reports whether the batch adds and deletes no DNS records.
func (c Change) IsZero() bool { return len(c.Delete)+len(c.Add) == 0 }

// NextChange returns the updates that bring the DNS records closer to wanted. An address is deleted only after a wanted one is published, so a
// failure never leaves the host without records. A host with only foreign records is somebody else's site, and is left alone.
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
		heirs := slices.DeleteFunc(state.SortedKeys(wanted), func(ip string) bool { return !isSameIPFamily(ip, value) })
		if len(heirs) == 0 {
			heirs = state.SortedKeys(wanted)
		}
		return slices.ContainsFunc(heirs, func(ip string) bool { return !slices.Contains(c.Add, ip) })
	}
	for _, value := range state.SortedKeys(own) {
		if _, stays := wanted[value]; !stays && (hasSuccessor(value) || IsAlias(value)) { // delete a CNAME at once, because it excludes all other records
			c.Delete = append(c.Delete, value)
		}
	}
	return c
}

// IsAlias reports whether the value of a DNS record is a CNAME target rather than an IP address.
func IsAlias(value string) bool {
	_, err := netip.ParseAddr(value)
	return err != nil
}

func (k Kept) explainDNSStillPointsToNode(s *state.State, node string) string {
	records := s.DNSRecords.At(k.Host)
	next := k.Candidates(s, records.Live)
	if len(next) == 0 || slices.Contains(slices.Collect(maps.Values(next)), node) {
		return ""
	}
	why := ""
	for value, owner := range records.Own {
		if owner == node && slices.Contains(records.Live, value) {
			return appendFaultReason("the DNS records of "+k.Host+" still point to the node", records.Fault)
		} else if owner == node {
			why = fmt.Sprintf("DNS resolvers may still cache the node's address for %s, for up to %s", k.Host, quantity.Duration(k.Ingress.DNS.TTL))
		}
	}
	return why
}

// The functions below check that a host name stays reachable when the cluster replaces DNS records that it did not create (foreign records).

// Irreplaceable returns the values of foreign DNS records for which the cluster has no public address of the same IP family.
func (k Kept) Irreplaceable(s *state.State, foreign []string) []string {
	public := slices.DeleteFunc(slices.Collect(maps.Keys(k.Eligible(s))), IsPrivate)
	return slices.DeleteFunc(slices.Clone(foreign), func(value string) bool {
		return IsPrivate(value) || slices.ContainsFunc(public, func(ip string) bool { return IsAlias(value) || isSameIPFamily(ip, value) })
	})
}

// Unstated returns the first address in DNS records of others (foreign) that actually reaches a cluster node, for example through NAT, and that
// node's id. Both are "" if there is none.
func (k Kept) Unstated(s *state.State, foreign []string) (address, node string) {
	for _, value := range foreign {
		if node := s.Arrivals.At(k.Host).Nodes[value]; s.IsMember(node) && !s.Addresses.Has(value) && len(k.Ingress.Floating) == 0 {
			return value, node
		}
	}
	return "", ""
}

func isSameIPFamily(a, b string) bool {
	x, _ := netip.ParseAddr(a)
	y, _ := netip.ParseAddr(b)
	return x.BitLen() == y.BitLen()
}
