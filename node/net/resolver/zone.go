package resolver

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// ttlSeconds is the TTL of the DNS records. It is short because an alias may move to another service.
const ttlSeconds = 30

// zone holds the service names of all systems, in canonical DNS form (lower case, with a final dot).
type zone struct {
	addresses map[scopedName]netip.Addr
	pointers  map[string]string
}

// scopedName is a DNS name that is visible in one system, or in all systems if system is empty.
type scopedName struct{ system, name string }

func newZone(names []routing.Name) *zone {
	z := &zone{addresses: map[scopedName]netip.Addr{{"", "localhost."}: netip.AddrFrom4([4]byte{127, 0, 0, 1})}, pointers: map[string]string{}}
	for _, n := range names {
		for _, system := range slices.AppendSeq([]string{"", n.System}, maps.Keys(n.Abroad)) {
			for _, name := range n.In(system) {
				if key := (scopedName{system, name + "."}); !z.addresses[key].IsValid() {
					z.addresses[key] = n.Address
				}
			}
		}
		if reverse, err := dns.ReverseAddr(n.Address.String()); err == nil && n.Full != "" {
			z.pointers[reverse] = dns.CanonicalName(n.Full)
		}
	}
	return z
}

// lookUp returns the records for a question. A known name without records of the requested type is still known, because musl applies NXDOMAIN to all
// types. Unknown names under .internal are left to the upstream servers, because clouds and companies use that domain too.
func (z *zone) lookUp(system string, q dns.Question) (records []dns.RR, known bool) {
	name := strings.ToLower(q.Name)
	address, isHost := z.addresses[scopedName{system, name}]
	if !isHost {
		address, isHost = z.addresses[scopedName{"", name}]
	}
	header := dns.RR_Header{Name: q.Name, Class: dns.ClassINET, Ttl: ttlSeconds}
	var record dns.RR
	switch {
	case isHost:
		header.Rrtype = dns.TypeA
		record = &dns.A{Hdr: header, A: address.AsSlice()}
	case z.pointers[name] != "":
		header.Rrtype = dns.TypePTR
		record = &dns.PTR{Hdr: header, Ptr: z.pointers[name]}
	default:
		return nil, false
	}
	if q.Qtype == header.Rrtype || q.Qtype == dns.TypeANY {
		records = append(records, record)
	}
	return records, true
}
