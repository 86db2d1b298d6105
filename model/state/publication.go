package state

import (
	"net/netip"
	"slices"
	"strings"
)

// Publication is a space-separated list of the endpoints at which a port is published, such as "tcp 192.0.2.1/udp". Empty means no restriction.
type Publication string

// Endpoint is one item of a Publication: a protocol and, optionally, an IP address of the node.
type Endpoint struct {
	Address netip.Addr // the zero Addr means all addresses of the node; 0.0.0.0 or :: means all of that family
	UDP     bool
}

// ParseEndpoint reads PROTOCOL or ADDRESS/PROTOCOL.
func ParseEndpoint(text string) (e Endpoint, ok bool) {
	if host, protocol, found := strings.Cut(text, "/"); found {
		address, err := netip.ParseAddr(host)
		if err != nil || address.Zone() != "" || address.IsMulticast() || address.IsLinkLocalUnicast() {
			return e, false
		}
		e.Address, text = address.Unmap(), protocol
	}
	e.UDP = text == "udp"
	return e, e.UDP || text == "tcp"
}

// Endpoints parses the list, and skips invalid items.
func (p Publication) Endpoints() (all []Endpoint) {
	for text := range strings.FieldsSeq(string(p)) {
		if e, ok := ParseEndpoint(text); ok {
			all = append(all, e)
		}
	}
	return all
}

// Has reports whether the port is published at the given address and protocol.
func (p Publication) Has(at Endpoint) bool {
	return slices.ContainsFunc(p.Endpoints(), func(e Endpoint) bool {
		wholeFamily := e.Address.IsUnspecified() && e.Address.Is4() == at.Address.Is4()
		return e.UDP == at.UDP && (!e.Address.IsValid() || e.Address == at.Address || wholeFamily)
	})
}
