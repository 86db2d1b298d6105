package rights

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

const upstreamPermissionPrefix = "upstream:"

type upstreamPattern struct {
	name    string
	network netip.Prefix
	port    uint16 // 0 matches every port
}

// parseUpstreamPattern parses a network, or a host name or IP address with an optional port.
func parseUpstreamPattern(text string) (u upstreamPattern, ok bool) {
	only := func(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()) }
	if network, err := netip.ParsePrefix(text); err == nil {
		return upstreamPattern{network: network}, true
	}
	if a, err := netip.ParseAddr(text); err == nil {
		return upstreamPattern{network: only(a)}, a.Zone() == ""
	}
	if at, err := netip.ParseAddrPort(text); err == nil {
		return upstreamPattern{network: only(at.Addr()), port: at.Port()}, at.Port() != 0 && at.Addr().Zone() == ""
	}
	name, digits, hasPort := strings.Cut(strings.ToLower(text), ":")
	port, err := strconv.ParseUint(digits, 10, 16)
	isName := name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-.") == ""
	return upstreamPattern{name: name, port: uint16(port)}, isName && (!hasPort || err == nil && port != 0)
}

// AllowsUpstream reports whether the ingress may connect to HOST:PORT. An allowed network never matches a host name, because the model's author may
// control what the name resolves to.
func (l Allowed) AllowsUpstream(address string) bool {
	asked, ok := parseUpstreamPattern(address)
	return ok && asked.port != 0 && slices.ContainsFunc(l.Upstreams, func(text string) bool {
		u, ok := parseUpstreamPattern(text)
		hasHost := u.name != "" && u.name == asked.name || u.network.Contains(asked.network.Addr())
		return ok && hasHost && (u.port == 0 || u.port == asked.port)
	})
}
