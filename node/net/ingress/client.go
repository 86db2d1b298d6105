package ingress

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

type connOrigin struct {
	peer    netip.Addr
	proxied netip.Addr // the client address from a PROXY protocol header; each site decides whether to trust it
	tls     bool
	sender  func() routing.Sender // identifies the service that opened the connection, if any; looked up at the first call
}

func (s *Server) newConnOrigin(c routing.Connection) connOrigin {
	return connOrigin{peer: c.From.Addr(), sender: sync.OnceValue(func() routing.Sender { return s.senders.Sender(s.running, c) })}
}

type connOriginKey struct{}

type clientInfo struct {
	address         netip.Addr
	https           bool // the client used HTTPS for its first hop
	viaTrustedProxy bool // the request came through one of the site's trusted proxies
	headersTrusted  bool // a trusted proxy wrote the request's X-Forwarded headers
}

// identifyClient determines the client's address and scheme. It believes forwarding headers only from the site's trusted proxies.
func (s *site) identifyClient(from connOrigin, h http.Header) clientInfo {
	peer := from.sender().SeenBy(s.System, from.peer)
	c := clientInfo{address: peer, https: from.tls, viaTrustedProxy: prefixesContain(s.TrustedProxies, peer)}
	switch {
	case !c.viaTrustedProxy:
	case from.proxied.IsValid():
		c.address, c.headersTrusted = from.proxied, prefixesContain(s.TrustedProxies, from.proxied)
	default:
		c.headersTrusted = !s.ProxyProtocol // a proxy that uses the PROXY protocol passes on whatever headers the client wrote
	}
	if !c.headersTrusted {
		return c
	}
	// Each proxy appends its peer's address, so read from the right: everything left of the first untrusted address may be forged.
	for hops := strings.Join(h["X-Forwarded-For"], ","); hops != "" && prefixesContain(s.TrustedProxies, c.address); {
		var hop string
		hops, hop = cutLastListItem(hops)
		c.address = parseForwardedForEntry(hop)
	}
	if _, scheme := cutLastListItem(strings.Join(h["X-Forwarded-Proto"], ",")); scheme != "" {
		c.https = strings.EqualFold(scheme, "https") || strings.EqualFold(scheme, "wss")
	}
	return c
}

func cutLastListItem(list string) (rest, last string) {
	i := strings.LastIndexByte(list, ',')
	return list[:max(i, 0)], strings.TrimSpace(list[i+1:])
}

// parseForwardedForEntry parses one X-Forwarded-For entry. An invalid entry yields 0.0.0.0 and not the proxy's own address, which might be on an allow list.
func parseForwardedForEntry(text string) netip.Addr {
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

func prefixesContain(networks []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(a) })
}

// dropUntrustedHeaders removes the forwarding headers that services would trust. Even from a trusted proxy only the canonical spelling is kept,
// because proxies pass other spellings through unchecked.
func (c clientInfo) dropUntrustedHeaders(h http.Header) {
	for written := range h {
		name := normalizeHeaderName(written)
		isVouchedFor := c.headersTrusted && written == name
		if isAlwaysDroppedHeader(name) || isProxyHeader(name) && !isVouchedFor {
			delete(h, written)
		}
	}
}

// dropHeader removes a header, including variants of its name that differ in case or punctuation.
func dropHeader(h http.Header, name string) {
	name = normalizeHeaderName(name)
	for written := range h {
		if len(written) == len(name) && normalizeHeaderName(written) == name {
			delete(h, written)
		}
	}
}

// normalizeHeaderName returns a header's canonical name, with all punctuation replaced by hyphens. CGI, PHP and WSGI servers map names that differ
// only in punctuation to the same variable.
func normalizeHeaderName(name string) string {
	return http.CanonicalHeaderKey(strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return r
		}
		return '-'
	}, name))
}

// isAlwaysDroppedHeader reports whether a header is dangerous and passes through trusted proxies unchecked. X-Original-Url and X-Rewrite-Url override the
// path that was authorised, and Proxy becomes the variable HTTP_PROXY.
func isAlwaysDroppedHeader(name string) bool {
	return name == "Forwarded" || name == "X-Original-Url" || name == "X-Rewrite-Url" || name == "Proxy"
}

func isProxyHeader(name string) bool {
	switch name {
	case "X-Real-Ip", "X-Client-Ip", "Client-Ip", "True-Client-Ip", requestIDHeader:
		return true
	}
	return strings.HasPrefix(name, "X-Forwarded-")
}
