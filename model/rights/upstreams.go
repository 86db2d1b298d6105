package rights

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// upstreamPrefix marks Allowed.Upstreams in the attribute.
const upstreamPrefix = "upstream:"

// upstreams are the servers that have a name, or an address in a network.
type upstreams struct {
	name    string
	network netip.Prefix
	port    uint16 // 0 = all
}

// parseUpstreams reads a network, or a name or an address with or without a port.
func parseUpstreams(text string) (u upstreams, ok bool) {
	only := func(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()) }
	if network, err := netip.ParsePrefix(text); err == nil {
		return upstreams{network: network}, true
	}
	if a, err := netip.ParseAddr(text); err == nil {
		return upstreams{network: only(a)}, a.Zone() == ""
	}
	if at, err := netip.ParseAddrPort(text); err == nil {
		return upstreams{network: only(at.Addr()), port: at.Port()}, at.Port() != 0 && at.Addr().Zone() == ""
	}
	name, digits, hasPort := strings.Cut(strings.ToLower(text), ":")
	port, err := strconv.ParseUint(digits, 10, 16)
	isName := name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-.") == ""
	return upstreams{name: name, port: uint16(port)}, isName && (!hasPort || err == nil && port != 0)
}

// AllowsUpstream reports whether the ingress may connect to HOST:PORT. No network allows a name, since the author of a model may
// control where that leads.
func (l Allowed) AllowsUpstream(address string) bool {
	asked, ok := parseUpstreams(address)
	return ok && asked.port != 0 && slices.ContainsFunc(l.Upstreams, func(text string) bool {
		u, ok := parseUpstreams(text)
		hasHost := u.name != "" && u.name == asked.name || u.network.Contains(asked.network.Addr())
		return ok && hasHost && (u.port == 0 || u.port == asked.port)
	})
}
