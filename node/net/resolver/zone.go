package resolver

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// ttlSeconds is the TTL of the DNS records. It is short because an alias may move to another service.
	ttlSeconds = 30
	// replicasTTLSeconds is that of a list of replicas, which changes when a node fails.
	replicasTTLSeconds = 2
)

var localhost = routing.Name{Address: netip.AddrFrom4([4]byte{127, 0, 0, 1})}

// zone holds the service names of all systems.
type zone struct {
	routing.Directory
	pointers map[string]string // in canonical DNS form: lower case, with a final dot
}

func newZone(names []routing.Name) *zone {
	z := &zone{routing.NewDirectory(slices.Clone(names)), map[string]string{}}
	for _, n := range names {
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
	if own, ok := z.ByAddress(from.container); ok {
		caller = *own.Container
	}
	host, pointer := z.Resolve(strings.TrimSuffix(name, "."), from.system, caller), cmp.Or(z.pointers[name], z.containerAt(caller, name))
	if name == "localhost." {
		host = &localhost
	}
	header := dns.RR_Header{Name: q.Name, Class: dns.ClassINET, Ttl: ttlSeconds}
	switch {
	case host != nil:
		header.Rrtype = dns.TypeA
		addresses := z.AddressesFor(host, caller)
		if addresses[0] != host.AddressFor(caller) {
			header.Ttl = replicasTTLSeconds
		}
		for _, i := range rand.Perm(len(addresses)) { // most clients use the first
			records = append(records, &dns.A{Hdr: header, A: addresses[i].AsSlice()})
		}
	case pointer != "":
		header.Rrtype = dns.TypePTR
		records = append(records, &dns.PTR{Hdr: header, Ptr: pointer})
	default:
		return nil, false
	}
	if q.Qtype != header.Rrtype && q.Qtype != dns.TypeANY {
		return nil, true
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
	if n, isShared := z.At(caller, netip.AddrFrom4(address)); isShared {
		return dns.CanonicalName(cmp.Or(n.Full, state.FullName(n.System, n.Service)))
	}
	return ""
}
