package network

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	maxLookupWait     = time.Second // how long a route update waits for the DNS lookup of a new node name
	hostLookupTimeout = 30 * time.Second
	lookupInterval    = time.Minute
)

type hostAddressCache struct {
	lookUp   func(ctx context.Context, host string) []netip.Addr
	known    map[string][]netip.Addr
	expiry   time.Time     // when to look the names up again; zero if no node has a DNS name
	answers  sync.Map      // by host name: lookup results that have not been moved to known yet
	answered chan struct{} // signals that a background lookup has added to answers
}

func newHostAddressCache() *hostAddressCache {
	return &hostAddressCache{lookUp: lookUpHost, answered: make(chan struct{}, 1)}
}

// resolve returns the IP addresses of the nodes' DNS names. If a lookup fails, the old addresses stay. A slow answer appears in a later call.
func (h *hostAddressCache) resolve(ctx context.Context, s *state.State) map[string][]netip.Addr {
	current, expired := map[string][]netip.Addr{}, time.Now().After(h.expiry)
	deadline := time.Now().Add(maxLookupWait)
	var unknown []<-chan struct{}
	for _, n := range s.Nodes.Refs("") {
		if _, err := netip.ParseAddr(n.Host); err == nil || n.Host == "" {
			continue
		}
		addresses, asked := h.known[n.Host]
		if current[n.Host] = addresses; !asked {
			unknown = append(unknown, h.startLookup(ctx, n.Host))
		} else if expired {
			h.startLookup(ctx, n.Host)
		}
	}
	for _, done := range unknown {
		wait.Until(ctx, deadline, done)
	}
	for host := range current {
		answer, _ := h.answers.LoadAndDelete(host)
		if addresses, ok := answer.([]netip.Addr); ok {
			current[host] = addresses
		}
	}
	if h.known = current; len(current) == 0 {
		h.expiry = time.Time{}
	} else if expired {
		h.expiry = time.Now().Add(lookupInterval)
	}
	return current
}

// startLookup resolves a host name in the background. The returned channel is closed when the lookup has finished.
func (h *hostAddressCache) startLookup(ctx context.Context, host string) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if addresses := h.lookUp(ctx, host); len(addresses) > 0 {
			h.answers.Store(host, addresses)
			wait.Wake(h.answered)
		}
	}()
	return done
}

func lookUpHost(ctx context.Context, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, hostLookupTimeout)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, a := range addresses {
		addresses[i] = a.Unmap()
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}
