package serving

import (
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// carrierGradeNATRange is the address range that ISPs and Tailscale use behind NAT (RFC 6598).
const carrierGradeNATRange = "100.64.0.0/10"

// IsPrivate reports whether an IP address is in a private or carrier-grade NAT range, and so is unreachable from the internet.
func IsPrivate(address string) bool {
	ip, _ := netip.ParseAddr(address)
	return ip.IsPrivate() || netip.MustParsePrefix(carrierGradeNATRange).Contains(ip)
}

// AddressesOf returns the IP addresses that DNS may publish for an ingress, each mapped to its node's id. These are the addresses that an admin has
// assigned to the nodes. A manager with none in that IP family uses its mesh address, unless that is private and another node has a public one.
func AddressesOf(s *state.State, system string, in state.Ingress) map[string]string {
	serves := func(n state.Node) bool { return n.ID != "" && !n.Left && n.Serves(system, in) }
	addresses, stated := map[string]string{}, map[string][]string{}
	for ip, a := range s.Addresses.Refs("") {
		if a.Floating == nil && serves(s.Nodes.At(a.Node)) {
			addresses[ip] = a.Node
			stated[a.Node] = append(stated[a.Node], ip)
		}
	}
	private := map[string]string{}
	for id, n := range s.Nodes.Refs("") {
		isReplaced := slices.ContainsFunc(stated[id], func(ip string) bool { return IsPrivate(n.Host) || isSameIPFamily(ip, n.Host) })
		switch ip, _ := netip.ParseAddr(n.Host); {
		case !n.Server || isReplaced || !serves(*n) || !ip.IsGlobalUnicast() || s.Addresses.Has(ip.String()):
		case IsPrivate(n.Host):
			private[ip.String()] = id
		default:
			addresses[ip.String()] = id
		}
	}
	for ip := range addresses {
		if !IsPrivate(ip) {
			return addresses
		}
	}
	for ip, id := range private {
		addresses[ip] = id
	}
	return addresses
}

// WhyStay returns why a drained node should not leave yet: clients would still be sent to it. It is "" if none would, or waiting is useless.
func WhyStay(s *state.State, node string) string {
	for ip, a := range s.Addresses.Refs("") {
		if next := Holder(s, *a); a.Floating != nil && a.LeadsTo() == node && next != node && next != "" {
			return appendFaultReason("the floating address "+ip+" still points to the node", a.Fault)
		}
	}
	for _, k := range KeptHosts(s) {
		if why := k.explainDNSStillPointsToNode(s, node); why != "" {
			return why
		}
	}
	return ""
}

func appendFaultReason(text string, f state.ProviderFault) string {
	if f.Reason == "" {
		return text
	}
	return text + " (" + f.Reason + ")"
}
