package state

import (
	"net/netip"
	"slices"
	"strings"
)

// Publication lists where a port answers other machines, with spaces between the items: "tcp 192.0.2.1/udp". An empty one
// does not say, and keeps nobody out.
type Publication string

// Endpoint is an item of a Publication.
type Endpoint struct {
	Address netip.Addr // invalid: all of the node's; unspecified: all of that family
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

// Endpoints returns the items.
func (p Publication) Endpoints() (all []Endpoint) {
	for text := range strings.FieldsSeq(string(p)) {
		if e, ok := ParseEndpoint(text); ok {
			all = append(all, e)
		}
	}
	return all
}

// Has reports whether an item covers an address of the node and a protocol.
func (p Publication) Has(at Endpoint) bool {
	return slices.ContainsFunc(p.Endpoints(), func(e Endpoint) bool {
		wholeFamily := e.Address.IsUnspecified() && e.Address.Is4() == at.Address.Is4()
		return e.UDP == at.UDP && (!e.Address.IsValid() || e.Address == at.Address || wholeFamily)
	})
}
