// Package hostaddr finds the IP addresses of this machine, and chooses the one that its node uses.
//
// Changing that address restarts the node's services. So the routing table influences only the first choice, and the node then keeps its address for
// as long as the machine has it.
package hostaddr

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"time"
)

// Patience is how long a node waits for its lost IP address to come back, before it switches to another interface or address family.
const Patience = 30 * time.Second

// Address is an IP address of this machine.
type Address struct {
	IP        netip.Addr
	Link      string // the name of the network interface that has the address
	Default   bool   // the default route uses this address as its source
	ToPeer    bool   // the route to the cluster peer uses this address as its source
	LikePeer  bool   // the address has the same family (IPv4 or IPv6) as the cluster peer's address
	Tunnel    bool   // the address's interface is a VPN tunnel
	Internal  bool   // the address's interface leads only to this machine, or to its containers
	Temporary bool   // an IPv6 privacy address, which expires
	Impaired  bool   // the interface is down, or the address is deprecated or tentative
}

// Patterns of interface names. The kernel's flags cannot distinguish a VPN from a DSL line, or Docker's bridge from a LAN bridge.
var (
	containerLinkPattern = regexp.MustCompile(`^(docker|br-[0-9a-f]{12}|podman|cni|flannel|cilium|kube-|virbr|lx[cd]br|incusbr|vboxnet|vmnet)`)
	vpnLinkPattern       = regexp.MustCompile(`^(tun|tap|wg|vpn|zt|clat)`)
	uplinkPattern        = regexp.MustCompile(`^(ppp|venet|ww)`)
)

// Choice is the IP address that a node uses. The zero value means that none has been chosen yet.
type Choice struct {
	IP   netip.Addr `json:"ip"`
	Home netip.Addr `json:"home"` // the address chosen first, to which the node returns when it is available again
	Link string     `json:"link"` // the name of the network interface that has the address Home; empty if unknown
}

func loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }

// Sound reports whether the chosen IP address is assigned to the machine and usable.
func (c Choice) Sound(all []Address) bool {
	a, ok := findAddress(all, c.IP)
	return ok && !a.Impaired
}

// Next returns the IP address that the node should use, given the machine's current addresses. unsound is how long the chosen address has been
// unusable. Loopback is chosen only without any network: if there never was another address, or after the timeout Patience if loopbackWillDo is set.
func (c Choice) Next(all []Address, unsound time.Duration, loopbackWillDo bool) Choice {
	if !c.Home.IsValid() {
		if a, ok := bestAddress(all, func(Address) bool { return true }); ok {
			return Choice{IP: a.IP, Home: a.IP, Link: a.Link}
		}
		return Choice{IP: loopback()}
	}
	if home, ok := findAddress(all, c.Home); ok && !home.Impaired {
		return Choice{IP: home.IP, Home: home.IP, Link: home.Link}
	}
	c.IP = c.fallbackAddress(all, unsound, loopbackWillDo)
	return c
}

// fallbackAddress returns the IP address to use while the node's originally chosen address (Home) is missing or unusable.
func (c Choice) fallbackAddress(all []Address, unsound time.Duration, loopbackWillDo bool) netip.Addr {
	now, assigned := findAddress(all, c.IP)
	assigned = assigned && !c.IP.IsLoopback()
	if a, ok := bestAddress(all, func(a Address) bool { return !a.Impaired && c.resemblesOriginalAddress(a) }); ok && (!assigned || !c.resemblesOriginalAddress(now)) {
		return a.IP // the network has given this machine a new address
	}
	if !c.IP.IsLoopback() && unsound < Patience {
		return c.IP
	}
	// An address that is still assigned keeps working within the machine. Only a new default route is worth restarting the services.
	a, ok := bestAddress(all, func(a Address) bool { return !a.Impaired && (!assigned || a.Default && !a.Tunnel) })
	switch {
	case ok:
		return a.IP
	case assigned:
		return c.IP
	case loopbackWillDo:
		return loopback()
	}
	return c.IP
}

// resemblesOriginalAddress reports whether a has the same interface, family and scope (private or global) as the node's originally chosen address.
func (c Choice) resemblesOriginalAddress(a Address) bool {
	sameKind := a.IP.Is4() == c.Home.Is4() && (a.IP.Is4() || a.IP.IsPrivate() == c.Home.IsPrivate())
	return a.IP == c.Home || sameKind && !a.Temporary && (a.Link == c.Link || c.Link == "" && a.Default)
}

func findAddress(all []Address, ip netip.Addr) (Address, bool) {
	if i := slices.IndexFunc(all, func(a Address) bool { return a.IP == ip }); i >= 0 {
		return all[i], true
	}
	return Address{}, false
}

// bestAddress returns the highest-ranked address that satisfies fits and that other machines may reach. The first one wins a tie.
func bestAddress(all []Address, fits func(Address) bool) (found Address, ok bool) {
	for _, a := range all {
		reachable := a.IP.IsGlobalUnicast() && (!a.Internal || a.Default || a.ToPeer)
		if reachable && fits(a) && (!ok || a.preferenceScore() > found.preferenceScore()) {
			found, ok = a, true
		}
	}
	return found, ok
}

// preferenceScore scores an address; higher is better. The criteria are listed from most to least important.
func (a Address) preferenceScore() (rank int) {
	for _, merit := range []bool{!a.Temporary, !a.Impaired || a.Default, a.LikePeer, !a.Tunnel || a.ToPeer, a.Default, a.ToPeer, a.IP.Is4()} {
		if rank *= 2; merit {
			rank++
		}
	}
	return rank
}

// IsLoopback reports whether host is "localhost" or a loopback IP address. It does no DNS lookup.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
