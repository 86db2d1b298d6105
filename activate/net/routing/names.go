package routing

import (
	"crypto/sha256"
	"net/netip"
	"slices"
	"strings"
)

var loopbackNames = []string{"localhost", "localhost.localdomain", "ip6-localhost", "ip6-loopback"}

// In returns the DNS names under which the services of the given system can resolve n.Address, in lower case and with the full name first.
func (n Name) In(system string) []string {
	const maxLength = 253
	names := []string{strings.ToLower(n.Full)}
	short := n.Abroad[system]
	if n.System == system {
		short = n.Short
	}
	for _, name := range short {
		names = append(names, strings.ToLower(name))
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return name == "" || len(name) > maxLength || slices.Contains(loopbackNames, name) ||
			strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != ""
	})
}

// ResolverAddress returns the address in 127.64.0.0/10 at which the proxy receives the DNS queries of a system's services.
func ResolverAddress(system string) netip.Addr {
	sum := sha256.Sum256([]byte(system))
	return netip.AddrFrom4([4]byte{127, 64 | sum[0]>>2, sum[1], sum[2]})
}

// internalResolverBits are set in the second byte of every InternalResolverAddress.
const internalResolverBits = 0xc0

// InternalResolverAddress returns the address in 127.192.0.0/10 at which the proxy receives the DNS queries of a system's internal containers.
func InternalResolverAddress(system string) netip.Addr {
	b := ResolverAddress(system).As4()
	b[1] |= internalResolverBits
	return netip.AddrFrom4(b)
}

// ForwardsQueries reports whether the DNS queries that arrive at a local address may be sent on to other name servers.
func ForwardsQueries(local netip.Addr) bool {
	return !local.Is4() || local.As4()[1]&internalResolverBits != internalResolverBits
}
