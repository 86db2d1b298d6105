package sockhook

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// Table is the part of a routing.Table that the kernel enforces.
type Table struct {
	Redirects []routing.Redirect   `json:"redirects,omitempty"`
	Closed    []routing.ClosedPort `json:"closed,omitempty"`
	// Open lists the public ports. It overrides the rules of a program that was started while access to the port was still restricted.
	Open    []uint16     `json:"open,omitempty"`
	Virtual []netip.Addr `json:"virtual,omitempty"` // virtual addresses; their ports refuse connections unless they have a Redirect
	// FrontPort and DNSPort are the ports of the proxy's main listener and DNS server, or 0 if it has none.
	FrontPort int `json:"front_port,omitempty"`
	DNSPort   int `json:"dns_port,omitempty"`

	Node    string                   `json:"node,omitempty"`
	Hosts   map[string][]netip.Addr  `json:"hosts,omitempty"`
	Refused map[routing.RouteID]bool `json:"refused,omitempty"` // routes whose connect calls must fail; only for TCP, because a UDP socket would stay refused

	// These four have the values of the fields with the same names in routing.Table.
	ImageServers   []string       `json:"image_servers,omitempty"`
	Internal       []string       `json:"internal,omitempty"`
	Copies         routing.Copies `json:"copies,omitzero"`
	CloseNodePorts bool           `json:"close_node_ports,omitempty"`

	// Presences says where each service currently runs; see routing.Table.LivePresences.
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

// Start describes the network permissions of one run of a program, whose processes form one control group.
type Start struct {
	System string
	Name   string // the service's full name
	Closed []int  // ports that only System and the machine's own programs may reach, unless the Table says otherwise
	// CloseAll restricts access, as Closed does, to every port that the processes bind, except the ports in Open.
	CloseAll bool
	Open     []int
	Exempt   bool // the BPF hooks ignore this program's sockets
	// ServicesOnly also blocks the machine's own programs from the restricted TCP ports, except for sockets that carry a routing.NodeTag.
	ServicesOnly bool
}

type ruleKind uint16

// The kinds of BPF rules, each with the key fields that it uses. A rule with Stamp 0 applies to all systems that have no rule of their own.
const (
	ruleKindCgroup             ruleKind = iota + 1 // key: a cgroup id in Addr. Says which system the processes belong to.
	ruleKindCgroupPort                             // key: Port. Says whether a Start opens or closes this local port.
	ruleKindTablePort                              // key: Port, Stamp. Says whether the Table opens or closes this local port.
	ruleKindProxyAddress                           // key: Addr, Stamp, and Port for a routing slot. Says which systems may use this address of the proxy.
	ruleKindDestination                            // key: Addr, Port (0 for all other ports), Stamp. Says where a connection goes.
	ruleKindNodeAddress                            // key: IP family and byte offset in Port, a node's tag in Stamp. Holds four bytes of that node's IP address.
	ruleKindCgroupService                          // key: a cgroup id in Addr. Says which service the processes of an image belong to.
	ruleKindOwnPort                                // key: Port, a service's tag in Stamp. Says that the service itself listens there.
	ruleKindServiceDestination                     // key: Addr, Port (0 for all other ports), a service's tag in Stamp. Says whether its networks let the service connect.
)

// belongsToStart reports whether the rules of this kind come from a Start, and not from the Table.
func (k ruleKind) belongsToStart() bool {
	return k == ruleKindCgroup || k == ruleKindCgroupPort || k == ruleKindCgroupService || k == ruleKindOwnPort
}

type ruleAction uint16

const (
	actionAllow           ruleAction = iota + 1
	actionDeny                       // deny access; in a cgroup's rule, this applies to all ports of that cgroup
	actionRedirect                   // redirect to Addr and Port
	actionRedirectDNS                // redirect a DNS query to Port, at the Addr of the caller's cgroup rule
	actionLocalOnly                  // the port is open to everybody on this machine
	actionCheckProxyRules            // the port belongs to the proxy, so the rules of ruleKindProxyAddress decide who may connect
	actionExempt
	actionRefuseTCP          // refuse TCP, but redirect UDP
	actionRedirectPortInAddr // redirect, with the requested port as the last two bytes of Addr
)

// ruleKey and ruleValue are the entries of the BPF map of rules. Addresses and ports are in network byte order.
type (
	ruleKey struct {
		Addr  [16]byte // an IPv4 address is stored as IPv4-mapped
		Port  [2]byte
		Kind  ruleKind
		Stamp systemStamp
	}
	ruleValue struct {
		Addr   [4]byte
		Port   [2]byte
		Action ruleAction
		Stamp  systemStamp // identifies the system that owns the cgroup or port
	}
	ruleSet map[ruleKey]ruleValue
)

// Field offsets and sizes of ruleKey and ruleValue.
const (
	keyIP4Offset, keyPortOffset, keyKindOffset, keyStampOffset, keySize = 12, 16, 18, 20, 24
	valuePortOffset, valueActionOffset, valueStampOffset, valueSize     = 4, 6, 8, 12
)

// A systemStamp is a number that identifies a system. Loopback packets carry it as their priority, which only privileged programs can set that high.
type systemStamp uint32

const systemStampBit = 1 << 30

type systemStampTable map[string]systemStamp

// stampForSystem returns a system's stamp. A new stamp starts from a hash of the name, so that several nodes on one machine agree.
func (s systemStampTable) stampForSystem(system string) systemStamp {
	for n := systemStamp(crc32.ChecksumIEEE([]byte(system))); s[system] == 0; n++ {
		if next := systemStampBit | n%systemStampBit; !slices.Contains(slices.Collect(maps.Values(s)), next) {
			s[system] = next
		}
	}
	return s[system]
}

func portBytes[T int | uint16](port T) [2]byte { return [2]byte{byte(port >> 8), byte(port)} }

func destinationKey(at netip.AddrPort) ruleKey {
	return ruleKey{Kind: ruleKindDestination, Addr: at.Addr().As16(), Port: portBytes(at.Port())}
}

// connectionRefusedRule redirects to port 0, where nothing can listen, so that the caller gets ECONNREFUSED. A hook itself can only return EPERM.
var connectionRefusedRule = ruleValue{Action: actionRedirect, Addr: [4]byte{127, 0, 0, 1}}

// toBPFRules translates the table into entries of the BPF map. Later rules replace earlier ones.
func (t Table) toBPFRules(s systemStampTable) ruleSet {
	all := ruleSet{}
	t.addHostRules(all)
	t.addImageServerRules(all)
	only := func(systems routing.Systems, k ruleKey, v ruleValue) {
		all[k] = ruleValue{Action: actionDeny}
		for _, system := range systems {
			k.Stamp = s.stampForSystem(system)
			all[k] = v
		}
	}
	for _, addr := range t.Virtual {
		all[destinationKey(netip.AddrPortFrom(addr, 0))] = connectionRefusedRule
	}
	for _, r := range t.Redirects {
		to, ok := t.redirectRule(r)
		if t.Refused[r.Route] && !r.Direct.IsValid() && r.Slot == 0 {
			to.Action = actionRefuseTCP
		}
		front := ruleKey{Kind: ruleKindProxyAddress, Addr: r.Route.Front().As16()}
		if r.Slot > 0 && ok {
			front.Addr, front.Port = r.Slot.Address(0).As16(), to.Port
			all[ruleKey{Kind: ruleKindTablePort, Port: to.Port}] = ruleValue{Action: actionCheckProxyRules, Port: to.Port}
		}
		switch {
		case !ok:
		case len(r.Systems) > 0:
			only(r.Systems, destinationKey(r.From), to)
			only(r.Systems, front, ruleValue{Action: actionAllow})
		default:
			all[destinationKey(r.From)], all[front] = to, ruleValue{Action: actionAllow}
		}
	}
	for _, port := range t.Open {
		all[ruleKey{Kind: ruleKindTablePort, Port: portBytes(port)}] = ruleValue{Action: actionAllow}
	}
	for _, c := range t.Closed {
		only(c.Systems, ruleKey{Kind: ruleKindTablePort, Port: portBytes(c.Port)}, ruleValue{Action: actionAllow})
		// The packet filter drops silently. This rule gives other systems an error instead, if they use the port's usual address.
		host, err := netip.ParseAddr(c.Host)
		if k := destinationKey(netip.AddrPortFrom(host, uint16(c.Port))); err == nil && all[k] == (ruleValue{}) {
			only(c.Systems, k, ruleValue{Action: actionAllow})
		}
	}
	if t.FrontPort != 0 {
		all[ruleKey{Kind: ruleKindTablePort, Port: portBytes(t.FrontPort)}] = ruleValue{Action: actionCheckProxyRules}
	}
	if t.DNSPort != 0 {
		all[ruleKey{Kind: ruleKindTablePort, Port: portBytes(t.DNSPort)}] = ruleValue{Action: actionLocalOnly}
		all[destinationKey(dockerNameServer)] = ruleValue{Action: actionRedirectDNS, Port: portBytes(t.DNSPort)}
		all[destinationKey(containerNameServer)] = all[destinationKey(dockerNameServer)]
	}
	return all
}

// dockerNameServer is the address of Docker's DNS resolver, which the configurations of many images hard-code.
var dockerNameServer = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 11}), 53)

// redirectRule returns the rule for a redirect. Its destination is always an IPv4 address, which sockets of both families can reach.
func (t Table) redirectRule(r routing.Redirect) (to ruleValue, ok bool) {
	if r.Slot > 0 {
		return ruleValue{Action: actionRedirectPortInAddr, Addr: r.Slot.Address(0).As4(), Port: portBytes(r.FrontPort)}, r.FrontPort != 0
	}
	if direct := r.Direct.Addr().Unmap(); direct.Is4() {
		return ruleValue{Action: actionRedirect, Addr: direct.As4(), Port: portBytes(r.Direct.Port())}, true
	}
	return ruleValue{Action: actionRedirect, Addr: r.Route.Front().As4(), Port: portBytes(t.FrontPort)}, t.FrontPort != 0
}

func (t Table) hasIPv6() bool {
	return slices.ContainsFunc(t.Redirects, func(r routing.Redirect) bool { return r.From.Addr().Unmap().Is6() })
}

// servicesOnlyFlag is stored as the Port in the cgroup rule of a Start with ServicesOnly. For other Starts, Port is 0.
var servicesOnlyFlag = portBytes(1)

func (st Start) closesAnyPort() bool { return !st.Exempt && (st.CloseAll || len(st.Closed) > 0) }

func (st Start) toBPFRules(group uint64, s systemStampTable) ruleSet {
	self := cgroupKey(group)
	if st.Exempt {
		return ruleSet{self: {Action: actionExempt, Stamp: s.stampForSystem(st.System)}}
	}
	own := ruleValue{Action: actionAllow, Stamp: s.stampForSystem(st.System), Addr: routing.ResolverAddress(st.System).As4()}
	if st.CloseAll {
		own.Action = actionDeny
	}
	if st.ServicesOnly {
		own.Port = servicesOnlyFlag
	}
	all := ruleSet{self: own}
	st.addServiceRules(all, self)
	for _, port := range st.Open {
		all[ruleKey{Kind: ruleKindCgroupPort, Port: portBytes(port)}] = ruleValue{Action: actionAllow}
	}
	for _, port := range st.Closed {
		all[ruleKey{Kind: ruleKindCgroupPort, Port: portBytes(port)}] = ruleValue{Action: actionDeny, Stamp: own.Stamp}
	}
	return all
}
