package sockhook

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// Table is the kernel's part of a routing.Table.
type Table struct {
	Redirects []routing.Redirect   `json:"redirects,omitempty"`
	Closed    []routing.ClosedPort `json:"closed,omitempty"`
	// Open are the public ports. A start may be from a time when one was closed.
	Open    []uint16     `json:"open,omitempty"`
	Virtual []netip.Addr `json:"virtual,omitempty"` // their ports without a Redirect refuse connections
	// FrontPort and DNSPort are those of the proxy's sockets; 0 = it has none.
	FrontPort int `json:"front_port,omitempty"`
	DNSPort   int `json:"dns_port,omitempty"`

	Node    string                   `json:"node,omitempty"`
	Hosts   map[string][]netip.Addr  `json:"hosts,omitempty"`
	Refused map[routing.RouteID]bool `json:"refused,omitempty"` // for TCP; a UDP socket would stay refused

	// These are as in routing.Table.
	Internal       []string `json:"internal,omitempty"`
	CloseNodePorts bool     `json:"close_node_ports,omitempty"`

	// Presences are those of routing.Table.LivePresences.
	Presences []routing.Presence `json:"presences,omitempty"`
}

// Check returns an error if t is invalid.
func (t Table) Check() error {
	if min(t.FrontPort, t.DNSPort) < 0 || max(t.FrontPort, t.DNSPort) > math.MaxUint16 {
		return fmt.Errorf("the proxy's ports %d and %d are invalid", t.FrontPort, t.DNSPort)
	}
	for _, r := range t.Redirects {
		if !r.From.IsValid() || (r.From.Port() == 0) != (r.Slot > 0) || r.Route > routing.MaxRouteID {
			return fmt.Errorf("invalid redirect from %s to route %d", r.From, r.Route)
		}
	}
	for _, c := range t.Closed {
		if c.Port < 1 || c.Port > math.MaxUint16 {
			return fmt.Errorf("closed port %d", c.Port)
		}
	}
	if slices.Contains(t.Virtual, netip.Addr{}) {
		return errors.New("a virtual address is empty")
	}
	return nil
}

// Start describes the processes of one control group.
type Start struct {
	System string
	Closed []int // ports that only System and the machine's own programs reach, unless the Table says otherwise
	// CloseAll closes every port that the processes bind, except those in Open.
	CloseAll bool
	Open     []int
	Exempt   bool // the hooks leave its sockets alone
	// ServicesOnly closes its closed TCP ports to the machine's own programs too, except those that set a routing.NodeTag.
	ServicesOnly bool
}

// kind says which question a rule answers.
type kind uint16

// The kinds, each with the fields of its key. A rule without a stamp is for all systems that have none of their own.
const (
	kindStart       kind = iota + 1 // a cgroup's id in Addr: whose are these processes?
	kindStartPort                   // Port: what does a start say about this local port?
	kindPort                        // Port, Stamp: what does the table say about it?
	kindFront                       // Addr, Stamp, Port for a slot: who may use this address of the front?
	kindDestination                 // Addr, Port (0 = all others), Stamp: where does a connection go?
	kindHost                        // a family and an offset in Port, a node's tag in Stamp: what is this word of its address?
)

type action uint16

const (
	allow     action = iota + 1
	deny             // for a start: all its ports are closed
	redirect         // to Addr and Port
	resolve          // redirect to Port at the Addr of the start's rule
	localOnly        // a port for everybody on this machine
	byFront          // a port where the rules of kindFront decide
	exempt
	refuseTCP // and redirect UDP
	toSlot    // redirect, with the port that was asked for as the end of Addr
)

// key and value are the entries of the BPF map of rules. Addresses and ports are in network byte order.
type (
	key struct {
		Addr  [16]byte // an IPv4 address is mapped
		Port  [2]byte
		Kind  kind
		Stamp stamp
	}
	value struct {
		Addr   [4]byte
		Port   [2]byte
		Action action
		Stamp  stamp // of a start's system
	}
	rules map[key]value
)

// Offsets in key and value, and their sizes.
const (
	keyIP4, keyPort, keyKind, keyStamp, keySize   = 12, 16, 18, 20, 24
	valuePort, valueAction, valueStamp, valueSize = 4, 6, 8, 12
)

// A stamp stands for a system. Packets on the loopback device carry it as their priority, which only privileged programs can set so high.
type stamp uint32

const stampBit = 1 << 30

// stamps has a different stamp for each system.
type stamps map[string]stamp

// of begins with a hash, so that the keepers of one machine agree.
func (s stamps) of(system string) stamp {
	for n := stamp(crc32.ChecksumIEEE([]byte(system))); s[system] == 0; n++ {
		if next := stampBit | n%stampBit; !slices.Contains(slices.Collect(maps.Values(s)), next) {
			s[system] = next
		}
	}
	return s[system]
}

func portBytes[T int | uint16](port T) [2]byte { return [2]byte{byte(port >> 8), byte(port)} }

func destination(at netip.AddrPort) key {
	return key{Kind: kindDestination, Addr: at.Addr().As16(), Port: portBytes(at.Port())}
}

// refusal leads to port 0, where nothing can listen. A hook itself can only return EPERM.
var refusal = value{Action: redirect, Addr: [4]byte{127, 0, 0, 1}}

// rules translates the table. Later rules replace earlier ones.
func (t Table) rules(s stamps) rules {
	all := rules{}
	t.addHosts(all)
	only := func(systems routing.Systems, k key, v value) {
		all[k] = value{Action: deny}
		for _, system := range systems {
			k.Stamp = s.of(system)
			all[k] = v
		}
	}
	for _, addr := range t.Virtual {
		all[destination(netip.AddrPortFrom(addr, 0))] = refusal
	}
	for _, r := range t.Redirects {
		to, ok := t.target(r)
		if t.Refused[r.Route] && !r.Direct.IsValid() && r.Slot == 0 {
			to.Action = refuseTCP
		}
		front := key{Kind: kindFront, Addr: r.Route.Front().As16()}
		if r.Slot > 0 && ok {
			front.Addr, front.Port = r.Slot.Address(0).As16(), to.Port
			all[key{Kind: kindPort, Port: to.Port}] = value{Action: byFront, Port: to.Port}
		}
		switch {
		case !ok:
		case len(r.Systems) > 0:
			only(r.Systems, destination(r.From), to)
			only(r.Systems, front, value{Action: allow})
		default:
			all[destination(r.From)], all[front] = to, value{Action: allow}
		}
	}
	for _, port := range t.Open {
		all[key{Kind: kindPort, Port: portBytes(port)}] = value{Action: allow}
	}
	for _, c := range t.Closed {
		only(c.Systems, key{Kind: kindPort, Port: portBytes(c.Port)}, value{Action: allow})
		// The filter drops silently. At the usual address, other systems get an error instead.
		host, err := netip.ParseAddr(c.Host)
		if k := destination(netip.AddrPortFrom(host, uint16(c.Port))); err == nil && all[k] == (value{}) {
			only(c.Systems, k, value{Action: allow})
		}
	}
	if t.FrontPort != 0 {
		all[key{Kind: kindPort, Port: portBytes(t.FrontPort)}] = value{Action: byFront}
	}
	if t.DNSPort != 0 {
		all[key{Kind: kindPort, Port: portBytes(t.DNSPort)}] = value{Action: localOnly}
		all[destination(nameServer)] = value{Action: resolve, Port: portBytes(t.DNSPort)}
		all[destination(containerNameServer)] = all[destination(nameServer)]
	}
	return all
}

// nameServer is the address of Docker's resolver, which the configurations of many images name.
var nameServer = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 11}), 53)

// target returns where a redirect leads. That is always an IPv4 address, which sockets of both families can reach.
func (t Table) target(r routing.Redirect) (to value, ok bool) {
	if r.Slot > 0 {
		return value{Action: toSlot, Addr: r.Slot.Address(0).As4(), Port: portBytes(r.FrontPort)}, r.FrontPort != 0
	}
	if direct := r.Direct.Addr().Unmap(); direct.Is4() {
		return value{Action: redirect, Addr: direct.As4(), Port: portBytes(r.Direct.Port())}, true
	}
	return value{Action: redirect, Addr: r.Route.Front().As4(), Port: portBytes(t.FrontPort)}, t.FrontPort != 0
}

func (t Table) hasIPv6() bool {
	return slices.ContainsFunc(t.Redirects, func(r routing.Redirect) bool { return r.From.Addr().Unmap().Is6() })
}

// servicesOnly is the Port in the rule of such a start. That of other starts is 0.
var servicesOnly = portBytes(1)

func (st Start) closes() bool { return !st.Exempt && (st.CloseAll || len(st.Closed) > 0) }

func (st Start) rules(group uint64, s stamps) rules {
	self := startKey(group)
	if st.Exempt {
		return rules{self: {Action: exempt, Stamp: s.of(st.System)}}
	}
	own := value{Action: allow, Stamp: s.of(st.System), Addr: routing.ResolverAddress(st.System).As4()}
	if st.CloseAll {
		own.Action = deny
	}
	if st.ServicesOnly {
		own.Port = servicesOnly
	}
	all := rules{self: own}
	for _, port := range st.Open {
		all[key{Kind: kindStartPort, Port: portBytes(port)}] = value{Action: allow}
	}
	for _, port := range st.Closed {
		all[key{Kind: kindStartPort, Port: portBytes(port)}] = value{Action: deny, Stamp: own.Stamp}
	}
	return all
}
