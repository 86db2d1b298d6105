package serving

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Visits is what the leader has found by coming the visitor's way. A new leader begins without.
type Visits struct {
	Doors Findings `json:"doors"` // by Door.Address: no other node gets a connection
	Loops Findings `json:"loops"` // by host: its visitors are redirected for ever
}

// Findings has an entry for everything that was tried. It is nil before the first round.
type Findings map[string]Finding

// Finding is zero if nothing is known to be wrong.
type Finding struct {
	Since time.Time `json:"since,omitzero"`
	Lasts bool      `json:"lasts,omitempty"` // a later try has confirmed it
}

// ConfirmAfter is how long a failure must last to count.
const ConfirmAfter = raiseAfter

// After returns the findings after another round.
func (f Findings) After(tried, failed []string, now time.Time) Findings {
	next := Findings{}
	for _, key := range tried {
		next[key] = Finding{}
	}
	for _, key := range failed {
		since := Earlier(f[key].Since, now)
		next[key] = Finding{Since: since, Lasts: now.Sub(since) >= ConfirmAfter}
	}
	return next
}

// InDoubt reports whether the first round, or the confirmation of a failure, is still to come.
func (f Findings) InDoubt() bool {
	for _, found := range f {
		if !found.Since.IsZero() && !found.Lasts {
			return true
		}
	}
	return f == nil
}

// Door is a port at which a node should let visitors in.
type Door struct {
	Node    string // id
	Address netip.AddrPort
}

// DoorsOf returns the doors that a host has or could get, by IP address. Behind a balancer there are none, for a firewall may
// rightly admit only that.
func DoorsOf(s *state.State, system string, in state.Ingress, host string) map[string]Door {
	if len(in.TrustedProxies) > 0 {
		return nil
	}
	port := uint16(state.HTTPSPort)
	if HostOf(s.Systems.At(system), in, host).Plain {
		port = state.HTTPPort
	}
	addresses := AddressesOf(s, system, in)
	maps.Copy(addresses, s.Arrivals.At(host).Nodes)
	doors, working := map[string]Door{}, workingNodes(s, system, in, host)
	for text, node := range addresses {
		ip, _ := netip.ParseAddr(text)
		hasUsualPorts := s.Entrances.At(node).HTTPPort == state.HTTPPort
		if working[node] && hasUsualPorts && ip.IsGlobalUnicast() && s.Addresses.At(text).Floating == nil {
			doors[text] = Door{node, netip.AddrPortFrom(ip, port)}
		}
	}
	return doors
}

func workingNodes(s *state.State, system string, in state.Ingress, host string) map[string]bool {
	working := map[string]bool{}
	for _, v := range Nodes(s, system, in, host) {
		working[v.Node] = !v.Fails()
	}
	return working
}

// DoorsToTry returns the doors of all hosts whose records lead to a node or are to, by Address.
func DoorsToTry(s *state.State) map[string]Door {
	doors := map[string]Door{}
	for system, sys := range s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			for _, host := range in.Hosts {
				if !in.KeepsRecords() && len(s.Arrivals.At(host).Nodes) == 0 {
					continue
				}
				for _, door := range DoorsOf(s, system, in, host) {
					doors[door.Address.String()] = door
				}
			}
		}
	}
	return doors
}

// IsShut judges a door by the addresses that some nodes have reached, by node id. A node passes its own firewall. One that reaches
// no door of this kind, not even its own, tells only of itself: it may lack IPv6, or be behind a router that does not turn back.
func (d Door) IsShut(reached map[string][]netip.AddrPort) (shut bool) {
	isAlike := func(a netip.AddrPort) bool {
		return a.Port() == d.Address.Port() && a.Addr().Is4() == d.Address.Addr().Is4()
	}
	for witness, addresses := range reached {
		switch {
		case witness == d.Node:
		case slices.Contains(addresses, d.Address):
			return false
		case slices.ContainsFunc(addresses, isAlike):
			shut = true
		}
	}
	return shut
}

// Reachable is Candidates without the addresses that are new and untried, or shut. If all are shut, the witnesses may be wrong:
// then the records stay while one of them may work, and else follow the nodes as if nobody had knocked.
func (k Kept) Reachable(s *state.State, live []string, knocks Findings) map[string]string {
	doors := DoorsOf(s, k.System, k.Ingress, k.Host)
	isShut := func(ip, _ string) bool {
		found := knocks[doors[ip].Address.String()]
		return found.Lasts || !found.Since.IsZero() && !slices.Contains(live, ip)
	}
	tried := k.Candidates(s, live)
	maps.DeleteFunc(tried, func(ip, _ string) bool {
		door, has := doors[ip]
		_, knocked := knocks[door.Address.String()]
		return has && !knocked && !slices.Contains(live, ip)
	})
	open := maps.Clone(tried)
	maps.DeleteFunc(open, isShut)
	own, _ := k.Divide(s, live)
	working := workingNodes(s, k.System, k.Ingress, k.Host)
	mayWork := func(value string) bool { return (own[value] == "" || working[own[value]]) && !isShut(value, "") }
	if len(open) > 0 || slices.ContainsFunc(live, mayWork) {
		return open
	}
	return tried
}
