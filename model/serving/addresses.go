package serving

import (
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// sharedSpace is what carriers and Tailscale use behind NAT (RFC 6598).
const sharedSpace = "100.64.0.0/10"

// IsPrivate reports whether visitors from the internet cannot reach an IP address.
func IsPrivate(address string) bool {
	ip, _ := netip.ParseAddr(address)
	return ip.IsPrivate() || netip.MustParsePrefix(sharedSpace).Contains(ip)
}

// NodeAddresses is AddressesOf for an ingress that is deployed.
func NodeAddresses(s *state.State, in state.Ingress) map[string]string {
	system := ""
	if len(in.Hosts) > 0 {
		system = s.HostOwner(in.Name())
	}
	return AddressesOf(s, system, in)
}

// AddressesOf returns the addresses that DNS may have for the nodes of an ingress, each with the id of its node. A node has
// those that an admin has stated. Without any of that family, a manager has its address in the mesh, unless that is private and another's is not.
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
		isReplaced := slices.ContainsFunc(stated[id], func(ip string) bool { return IsPrivate(n.Host) || isSameFamily(ip, n.Host) })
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

// WhyStay says why visitors would still arrive at a drained node if it left now; "" if none would, or if waiting would not help.
func WhyStay(s *state.State, node string) string {
	for ip, a := range s.Addresses.Refs("") {
		if next := Holder(s, *a); a.Floating != nil && a.LeadsTo() == node && next != node && next != "" {
			return withFault("the floating address "+ip+" still points to the node", a.Fault)
		}
	}
	for _, k := range KeptHosts(s) {
		if why := k.whyStay(s, node); why != "" {
			return why
		}
	}
	return ""
}

func withFault(text string, f state.ProviderFault) string {
	if f.Reason == "" {
		return text
	}
	return text + " (" + f.Reason + ")"
}
