package routing

import (
	"crypto/sha256"
	"net/netip"
)

// ResolverAddress returns the address in 127.64.0.0/10 at which the proxy receives the DNS queries of a system's services.
func ResolverAddress(system string) netip.Addr {
	sum := sha256.Sum256([]byte(system))
	return netip.AddrFrom4([4]byte{127, 64 | sum[0]>>2, sum[1], sum[2]})
}
