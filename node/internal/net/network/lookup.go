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
	lookupWait    = time.Second // for which routes are held back
	lookupTimeout = 30 * time.Second
	lookupEvery   = time.Minute
)

// hostAddresses caches the addresses of nodes that announce a DNS name.
type hostAddresses struct {
	lookUp   func(ctx context.Context, host string) []netip.Addr
	known    map[string][]netip.Addr
	expiry   time.Time     // zero if there are no such nodes
	answers  sync.Map      // by host: addresses that are not in known yet
	answered chan struct{} // there may be answers
}

func newHostAddresses() *hostAddresses {
	return &hostAddresses{lookUp: lookUp, answered: make(chan struct{}, 1)}
}

// of keeps the last addresses of a name that cannot be looked up. A slow name server's answer is in a later result.
func (h *hostAddresses) of(ctx context.Context, s *state.State) map[string][]netip.Addr {
	current, expired := map[string][]netip.Addr{}, time.Now().After(h.expiry)
	deadline := time.Now().Add(lookupWait)
	var unknown []<-chan struct{}
	for _, n := range s.Nodes.Refs("") {
		if _, err := netip.ParseAddr(n.Host); err == nil || n.Host == "" {
			continue
		}
		addresses, asked := h.known[n.Host]
		if current[n.Host] = addresses; !asked {
			unknown = append(unknown, h.ask(ctx, n.Host))
		} else if expired {
			h.ask(ctx, n.Host)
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
		h.expiry = time.Now().Add(lookupEvery)
	}
	return current
}

// ask looks a host up in the background, and then closes the result.
func (h *hostAddresses) ask(ctx context.Context, host string) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if addresses := h.lookUp(ctx, host); len(addresses) > 0 {
			h.answers.Store(host, addresses)
			select {
			case h.answered <- struct{}{}:
			default:
			}
		}
	}()
	return done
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
