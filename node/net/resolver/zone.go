package resolver

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ttlSeconds is the TTL of the DNS records. It is short because an alias may move to another service.
const ttlSeconds = 30

// zone holds the service names of all systems, in canonical DNS form (lower case, with a final dot).
type zone struct {
	hosts      map[scopedName]*routing.Name
	pointers   map[string]string
	containers routing.Directory
}

// scopedName is a DNS name that is visible in one system, or in all systems if system is empty.
type scopedName struct{ system, name string }

func newZone(names []routing.Name) *zone {
	z := &zone{hosts: map[scopedName]*routing.Name{{"", "localhost."}: {Address: netip.AddrFrom4([4]byte{127, 0, 0, 1})}}, pointers: map[string]string{},
		containers: routing.NewDirectory(names)}
	for _, n := range names {
		for _, system := range slices.AppendSeq([]string{"", n.System}, maps.Keys(n.Abroad)) {
			for _, name := range n.In(system) {
				if key := (scopedName{system, name + "."}); z.hosts[key] == nil {
					z.hosts[key] = &n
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
func (z *zone) lookUp(from client, q dns.Question) (records []dns.RR, known bool) {
	name := strings.ToLower(q.Name)
	var caller routing.Endpoint
	if own, ok := z.containers.ByAddress(from.container); ok {
		caller = *own.Container
	}
	host, pointer := cmp.Or(z.hosts[scopedName{from.system, name}], z.hosts[scopedName{"", name}]), cmp.Or(z.pointers[name], z.containerAt(caller, name))
	header := dns.RR_Header{Name: q.Name, Class: dns.ClassINET, Ttl: ttlSeconds}
	var record dns.RR
	switch {
	case host != nil:
		header.Rrtype = dns.TypeA
		record = &dns.A{Hdr: header, A: host.AddressFor(caller).AsSlice()}
	case pointer != "":
		header.Rrtype = dns.TypePTR
		record = &dns.PTR{Hdr: header, Ptr: pointer}
	default:
		return nil, false
	}
	if q.Qtype == header.Rrtype || q.Qtype == dns.TypeANY {
		records = append(records, record)
	}
	return records, true
}

// containerAt answers a reverse query for the address of a container that shares a network with the caller. It returns "" for any other name.
func (z *zone) containerAt(caller routing.Endpoint, name string) string {
	digits, isReverse := strings.CutSuffix(name, ".in-addr.arpa.")
	reversed, err := netip.ParseAddr(digits)
	if !isReverse || err != nil || !reversed.Is4() {
		return ""
	}
	address := reversed.As4()
	slices.Reverse(address[:])
	if n, isShared := z.containers.At(caller, netip.AddrFrom4(address)); isShared {
		return dns.CanonicalName(state.FullName(n.System, n.Service))
	}
	return ""
}
