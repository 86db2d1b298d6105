package serving

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Visits has the results of the leader's probes, which connect to the ingress as a client would. A new leader starts with none.
type Visits struct {
	Doors Findings `json:"doors"` // probes of the nodes' public ports, by address; a failure means that no other node can connect
	Loops Findings `json:"loops"` // probes of URLs, by host name; a failure means a redirect loop
}

// Findings has the result for every probed target. It is nil before the first round of probes.
type Findings map[string]Finding

// Finding is the result of probing one target. It is zero if no failure is known.
type Finding struct {
	Since time.Time `json:"since,omitzero"`
	Lasts bool      `json:"lasts,omitempty"` // a later probe has confirmed the failure
}

// ConfirmAfter is how long a probe must keep failing before the failure counts.
const ConfirmAfter = faultReportDelay

// After returns the probe results of all targets, updated with one more round of probes.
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

// InDoubt reports whether no round of probes has run yet, or a failure still awaits confirmation.
func (f Findings) InDoubt() bool {
	for _, found := range f {
		if !found.Since.IsZero() && !found.Lasts {
			return true
		}
	}
	return f == nil
}

// Door is a public IP address and port at which a node should accept ingress clients.
type Door struct {
	Node    string // node id
	Address netip.AddrPort
}

// DoorsOf returns, by IP address, the node ports at which clients reach or could reach a host name. It returns none behind a load balancer, because a
// firewall may rightly admit only the balancer.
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
	doors, working := map[string]Door{}, nodesAbleToServeHost(s, system, in, host)
	for text, node := range addresses {
		ip, _ := netip.ParseAddr(text)
		hasUsualPorts := s.Entrances.At(node).HTTPPort == state.HTTPPort
		if working[node] && hasUsualPorts && ip.IsGlobalUnicast() && s.Addresses.At(text).Floating == nil {
			doors[text] = Door{node, netip.AddrPortFrom(ip, port)}
		}
	}
	return doors
}

func nodesAbleToServeHost(s *state.State, system string, in state.Ingress, host string) map[string]bool {
	working := map[string]bool{}
	for _, v := range Nodes(s, system, in, host) {
		working[v.Node] = !v.Fails()
	}
	return working
}

// DoorsToTry returns the node ports to probe, by Address, for all host names whose DNS records point to a node or are managed by the cluster.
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

// IsShut reports whether the port is blocked, given the addresses that each probing node reached. The port's own node is ignored, because it passes
// its own firewall. So is a node that reached no similar port, not even its own: it may lack IPv6, or be behind a router without hairpin NAT.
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

// Reachable returns the candidate addresses for DNS without those that are blocked, or new and not yet probed. If all are blocked, the probes may be
// wrong: the DNS records then stay as long as one of them may work, and otherwise follow the nodes as if there were no probes.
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
	working := nodesAbleToServeHost(s, k.System, k.Ingress, k.Host)
	mayWork := func(value string) bool { return (own[value] == "" || working[own[value]]) && !isShut(value, "") }
	if len(open) > 0 || slices.ContainsFunc(live, mayWork) {
		return open
	}
	return tried
}
