package network

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	lookupTimeout = time.Second
	lookupEvery   = time.Minute
)

// hostAddresses caches the addresses of nodes that announce a DNS name.
type hostAddresses struct {
	known  map[string][]netip.Addr
	expiry time.Time // zero if there are no such nodes
}

// of keeps the last addresses of a name that cannot be looked up.
func (h *hostAddresses) of(ctx context.Context, s *state.State) map[string][]netip.Addr {
	current, expired := map[string][]netip.Addr{}, time.Now().After(h.expiry)
	var due []string
	for _, n := range s.Nodes.Refs("") {
		if _, err := netip.ParseAddr(n.Host); err == nil || n.Host == "" {
			continue
		}
		addresses, asked := h.known[n.Host]
		if current[n.Host] = addresses; expired || !asked {
			due = append(due, n.Host)
		}
	}
	found := make([][]netip.Addr, len(due))
	var lookups sync.WaitGroup
	for i, host := range due {
		lookups.Go(func() { found[i] = lookUp(ctx, host) })
	}
	lookups.Wait()
	for i, host := range due {
		if len(found[i]) > 0 {
			current[host] = found[i]
		}
	}
	if h.known = current; len(current) == 0 {
		h.expiry = time.Time{}
	} else if expired {
		h.expiry = time.Now().Add(lookupEvery)
	}
	return current
}

func lookUp(ctx context.Context, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, a := range addresses {
		addresses[i] = a.Unmap()
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}
