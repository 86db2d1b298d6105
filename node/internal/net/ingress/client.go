package ingress

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"unicode"
)

// origin is where a connection comes from.
type origin struct {
	peer    netip.Addr
	proxied netip.Addr // from a PROXY header, which each site believes or not
	tls     bool
}

type originKey struct{}

// client is who sent a request.
type client struct {
	address  netip.Addr
	https    bool // on its first hop
	balanced bool // through a listed balancer
	vouched  bool // a listed balancer wrote the request's headers
}

// clientOf believes only what the site's balancers say.
func (s *site) clientOf(from origin, h http.Header) client {
	c := client{address: from.peer, https: from.tls, balanced: contains(s.TrustedProxies, from.peer)}
	switch {
	case !c.balanced:
	case from.proxied.IsValid():
		c.address, c.vouched = from.proxied, contains(s.TrustedProxies, from.proxied)
	default:
		c.vouched = !s.ProxyProtocol // such a balancer passes on whatever headers the client wrote
	}
	if !c.vouched {
		return c
	}
	// Each hop appends its peer, so everything left of the first stranger may be forged.
	for hops := strings.Join(h["X-Forwarded-For"], ","); hops != "" && contains(s.TrustedProxies, c.address); {
		var hop string
		hops, hop = cutLast(hops)
		c.address = parseHop(hop)
	}
	if _, scheme := cutLast(strings.Join(h["X-Forwarded-Proto"], ",")); scheme != "" {
		c.https = strings.EqualFold(scheme, "https") || strings.EqualFold(scheme, "wss")
	}
	return c
}

func cutLast(list string) (rest, last string) {
	i := strings.LastIndexByte(list, ',')
	return list[:max(i, 0)], strings.TrimSpace(list[i+1:])
}

// parseHop returns 0.0.0.0 for what is no address. The balancer's own might be on an allow list.
func parseHop(text string) netip.Addr {
	a, err := netip.ParseAddr(text)
	if err != nil {
		withPort, err := netip.ParseAddrPort(text)
		if err != nil {
			return netip.IPv4Unspecified()
		}
		a = withPort.Addr()
	}
	return a.Unmap().WithZone("")
}

func contains(networks []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(a) })
}

// dropForged removes the headers that services take as a proxy's word.
func (c client) dropForged(h http.Header) {
	for name := range h {
		if strings.Contains(name, "_") { // CGI and its heirs read it as a hyphen
			if isProxyHeader(http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))) {
				delete(h, name)
			}
		} else if !c.vouched && isProxyHeader(name) {
			delete(h, name)
		}
	}
	// Balancers pass these on unread. Two override the path that was checked, and the third becomes HTTP_PROXY.
	delete(h, "X-Original-Url")
	delete(h, "X-Rewrite-Url")
	delete(h, "Proxy")
}

// dropHeader removes a header in every spelling that CGI and its heirs take for it.
func dropHeader(h http.Header, name string) {
	fold := func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return '-'
	}
	for written := range h {
		if len(written) == len(name) && strings.Map(fold, written) == strings.Map(fold, name) {
			delete(h, written)
		}
	}
}

func isProxyHeader(name string) bool {
	switch name {
	case "X-Real-Ip", "X-Client-Ip", "Client-Ip", "True-Client-Ip", "X-Original-Url", "X-Rewrite-Url", requestIDHeader:
		return true
	}
	return strings.HasPrefix(name, "X-Forwarded-")
}
