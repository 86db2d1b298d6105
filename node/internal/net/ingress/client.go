package ingress

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// origin is where a connection comes from.
type origin struct {
	peer    netip.Addr
	proxied netip.Addr // from a PROXY header, which each site believes or not
	tls     bool
	sender  func() routing.Sender // asks at the first call
}

func (s *Server) newOrigin(c routing.Connection) origin {
	return origin{peer: c.From.Addr(), sender: sync.OnceValue(func() routing.Sender { return s.senders.Sender(s.running, c) })}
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
	peer := from.sender().SeenBy(s.System, from.peer)
	c := client{address: peer, https: from.tls, balanced: contains(s.TrustedProxies, peer)}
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

// dropForged removes the headers that services take as a proxy's word. A balancer vouches only for their usual spelling, because
// it passes on the other spellings unread.
func (c client) dropForged(h http.Header) {
	for written := range h {
		name := usualSpelling(written)
		isVouchedFor := c.vouched && written == name
		if isAlwaysDropped(name) || isProxyHeader(name) && !isVouchedFor {
			delete(h, written)
		}
	}
}

// dropHeader removes a header in every spelling.
func dropHeader(h http.Header, name string) {
	name = usualSpelling(name)
	for written := range h {
		if len(written) == len(name) && usualSpelling(written) == name {
			delete(h, written)
		}
	}
}

// usualSpelling returns a header's canonical name, with a hyphen for all punctuation. CGI, PHP and WSGI servers put names that
// differ only in punctuation into the same variable.
func usualSpelling(name string) string {
	return http.CanonicalHeaderKey(strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return r
		}
		return '-'
	}, name))
}

// isAlwaysDropped is true for the headers that balancers pass on unread. Two of them override the path that was checked, and
// Proxy becomes the variable HTTP_PROXY.
func isAlwaysDropped(name string) bool {
	return name == "Forwarded" || name == "X-Original-Url" || name == "X-Rewrite-Url" || name == "Proxy"
}

func isProxyHeader(name string) bool {
	switch name {
	case "X-Real-Ip", "X-Client-Ip", "Client-Ip", "True-Client-Ip", requestIDHeader:
		return true
	}
	return strings.HasPrefix(name, "X-Forwarded-")
}
