// Package hostaddr finds the IP addresses of this machine, and chooses the one that its node uses.
//
// A change of that address restarts the node's services. So routes decide only the first choice, and the node then keeps
// its address for as long as the machine has it.
package hostaddr

import (
	"net/netip"
	"regexp"
	"slices"
	"time"
)

// Patience is how long a node waits for its address to return before it uses one of another interface or family.
const Patience = 30 * time.Second

// Address is an IP address of this machine.
type Address struct {
	IP        netip.Addr
	Link      string // the name of its interface
	Default   bool   // the default route uses it
	ToPeer    bool   // the route to the peer uses it
	LikePeer  bool   // it has the peer's family
	Tunnel    bool   // its interface is that of a VPN
	Internal  bool   // its interface leads only to this machine, or to its containers
	Temporary bool   // an IPv6 privacy address, which expires
	Impaired  bool   // its link is down, or it is deprecated or tentative
}

// Names of interfaces. The kernel's flags tell neither a VPN from a DSL line, nor Docker's bridge from that of a LAN.
var (
	guestLink  = regexp.MustCompile(`^(docker|br-[0-9a-f]{12}|podman|cni|flannel|cilium|kube-|virbr|lx[cd]br|incusbr|vboxnet|vmnet)`)
	tunnelLink = regexp.MustCompile(`^(tun|tap|wg|vpn|zt|clat)`)
	uplink     = regexp.MustCompile(`^(ppp|venet|ww)`)
)

// Choice is the address that a node uses. The zero value has none yet.
type Choice struct {
	IP   netip.Addr `json:"ip"`
	Home netip.Addr `json:"home"` // the first choice, to which the node returns when it can
	Link string     `json:"link"` // the interface of Home; "": unknown
}

func loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }

// Sound reports whether the machine has the chosen address in working order.
func (c Choice) Sound(all []Address) bool {
	a, ok := find(all, c.IP)
	return ok && !a.Impaired
}

// Next returns the choice for a machine with these addresses. unsound is for how long c has not been Sound. Only a machine
// without any network gets the loopback address: if it has never had another, or if Patience has passed and that will do.
func (c Choice) Next(all []Address, unsound time.Duration, loopbackWillDo bool) Choice {
	if !c.Home.IsValid() {
		if a, ok := best(all, func(Address) bool { return true }); ok {
			return Choice{IP: a.IP, Home: a.IP, Link: a.Link}
		}
		return Choice{IP: loopback()}
	}
	if home, ok := find(all, c.Home); ok && !home.Impaired {
		return Choice{IP: home.IP, Home: home.IP, Link: home.Link}
	}
	c.IP = c.substitute(all, unsound, loopbackWillDo)
	return c
}

// substitute returns the address to use while Home is missing or impaired.
func (c Choice) substitute(all []Address, unsound time.Duration, loopbackWillDo bool) netip.Addr {
	now, assigned := find(all, c.IP)
	assigned = assigned && !c.IP.IsLoopback()
	if a, ok := best(all, func(a Address) bool { return !a.Impaired && c.likeHome(a) }); ok && (!assigned || !c.likeHome(now)) {
		return a.IP // the network has given this machine a new address
	}
	if !c.IP.IsLoopback() && unsound < Patience {
		return c.IP
	}
	// An address that is still assigned works within the machine. Only another way out is worth a restart.
	a, ok := best(all, func(a Address) bool { return !a.Impaired && (!assigned || a.Default && !a.Tunnel) })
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

// likeHome reports whether a has the interface and the kind of Home. IPv6 has local and global addresses side by side.
func (c Choice) likeHome(a Address) bool {
	sameKind := a.IP.Is4() == c.Home.Is4() && (a.IP.Is4() || a.IP.IsPrivate() == c.Home.IsPrivate())
	return a.IP == c.Home || sameKind && !a.Temporary && (a.Link == c.Link || c.Link == "" && a.Default)
}

func find(all []Address, ip netip.Addr) (Address, bool) {
	if i := slices.IndexFunc(all, func(a Address) bool { return a.IP == ip }); i >= 0 {
		return all[i], true
	}
	return Address{}, false
}

// best returns the first address of the highest rank among those that fit and that other machines may reach.
func best(all []Address, fits func(Address) bool) (found Address, ok bool) {
	for _, a := range all {
		reachable := a.IP.IsGlobalUnicast() && (!a.Internal || a.Default || a.ToPeer)
		if reachable && fits(a) && (!ok || a.rank() > found.rank()) {
			found, ok = a, true
		}
	}
	return found, ok
}

// rank compares addresses by their merits, the weightiest first.
func (a Address) rank() (rank int) {
	for _, merit := range []bool{!a.Temporary, !a.Impaired || a.Default, a.LikePeer, !a.Tunnel || a.ToPeer, a.Default, a.ToPeer, a.IP.Is4()} {
		if rank *= 2; merit {
			rank++
		}
	}
	return rank
}
