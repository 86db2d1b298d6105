package visitors

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	lookupInterval       = time.Minute
	fastLookupInterval   = 10 * time.Second       // the lookup interval while clients reach nodes that cannot serve them, because somebody may be fixing the DNS records
	lookupDelayPerHost   = 100 * time.Millisecond // added to the interval for each host, so that many hosts do not flood the resolver
	maxConcurrentLookups = 8
	// wildcardLookupLabel replaces the "*" of a wildcard host in a DNS lookup.
	wildcardLookupLabel = "isonomia-any"
)

// Lead records in State to which nodes the published host names resolve, until ctx ends. It sets no timer while there are no hosts.
func (w *Watch) Lead(ctx context.Context, _ uint64) {
	changed, stop := w.cfg.Changes()
	defer stop()
	looked := map[string]time.Time{}
	var seen dnsLookupStateInputs
	var wake time.Time
	for ; ctx.Err() == nil; wait.Until(ctx, wake, changed) {
		s, began := w.cfg.State(), time.Now()
		if stateInputsOf(s) == seen && (wake.IsZero() || began.Before(wake)) {
			continue
		}
		seen = stateInputsOf(s)
		intervals := dnsLookupIntervals(s)
		maps.DeleteFunc(looked, func(host string, _ time.Time) bool { return intervals[host] == 0 })
		due := slices.DeleteFunc(state.SortedKeys(intervals), func(host string) bool { return began.Sub(looked[host]) < intervals[host] })
		w.resolveHostsAndRecord(ctx, s, due)
		for _, host := range due {
			looked[host] = time.Now()
		}
		wake = time.Time{}
		for host, at := range looked {
			if next := at.Add(intervals[host]); wake.IsZero() || next.Before(wake) {
				wake = next
			}
		}
		wait.Rest(ctx, time.Now())
	}
}

type dnsLookupStateInputs struct {
	systems   state.Table[state.System]
	nodes     state.Table[state.Node]
	entrances state.Table[state.Entrance]
	arrivals  state.Table[state.Arrival]
	addresses state.Table[state.Address]
}

func stateInputsOf(s *state.State) dnsLookupStateInputs {
	return dnsLookupStateInputs{s.Systems, s.Nodes, s.Entrances, s.Arrivals, s.Addresses}
}

// dnsLookupIntervals returns how often to look up each host name. It includes hosts that State still records but no ingress publishes.
func dnsLookupIntervals(s *state.State) map[string]time.Duration {
	intervals := map[string]time.Duration{}
	for name, sys := range s.Systems.Refs("") {
		for _, in := range sys.AllIngresses() {
			for _, host := range in.Hosts {
				awaitsBeacon := in.KeepsRecords() && s.Arrivals.At(host).Elsewhere && len(s.DNSRecords.At(host).Own) == 0
				if intervals[host] = lookupInterval; awaitsBeacon || len(serving.LossOf(s, name, in, host).Nodes) > 0 {
					intervals[host] = fastLookupInterval
				}
			}
		}
	}
	for host := range s.Arrivals.Refs("") {
		if intervals[host] == 0 {
			intervals[host] = fastLookupInterval
		}
	}
	for host := range intervals {
		intervals[host] += time.Duration(len(intervals)) * lookupDelayPerHost
	}
	return intervals
}

// resolveHostsAndRecord looks up host names, and stores in State which nodes they resolve to. A failed lookup changes nothing.
func (w *Watch) resolveHostsAndRecord(ctx context.Context, s *state.State, hosts []string) {
	local := sync.OnceValue(func() map[string][]netip.Addr { return w.cfg.Addresses(ctx, s) })
	var lookUps errgroup.Group
	lookUps.SetLimit(maxConcurrentLookups)
	for _, host := range hosts {
		lookUps.Go(func() error {
			addresses, err := w.lookUpHost(ctx, s, host)
			if err != nil {
				return err
			}
			var machines map[string][]netip.Addr
			if slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !isNodeAddress(s, a) }) {
				machines = addNATAddresses(ctx, s, host, addresses, local())
			}
			have, found := s.Arrivals.At(host), serving.Attribute(s, host, addresses, machines)
			if have.Elsewhere == found.Elsewhere && maps.Equal(have.Nodes, found.Nodes) {
				return nil
			}
			return w.cfg.Propose(ctx, state.RecordArrival{Host: host, Arrival: found})
		})
	}
	if err := lookUps.Wait(); err != nil {
		w.cfg.Log.Debug("cannot find out to which nodes the published host names resolve", "err", err)
	}
}

func (w *Watch) lookUpHost(ctx context.Context, s *state.State, host string) ([]netip.Addr, error) {
	if s.HostOwner(host) == "" || strings.HasSuffix("."+host, ".localhost") { // a localhost name resolves to each client's own machine
		return nil, nil
	}
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{address}, nil
	}
	return w.cfg.LookUp(ctx, s, strings.Replace(host, "*", wildcardLookupLabel, 1))
}

func isNodeAddress(s *state.State, address netip.Addr) bool {
	text := address.String()
	for _, n := range s.Nodes.Refs("") {
		if n.Host == text && !n.Left && !n.Removed {
			return true
		}
	}
	return false
}

// addNATAddresses adds to each node's addresses the public ones at which that node answers its identifying HTTP request (beacon), as behind NAT. It
// probes only DNS records that the cluster manages, because a CDN's address would also lead to some node.
func addNATAddresses(ctx context.Context, s *state.State, host string, addresses []netip.Addr, machines map[string][]netip.Addr) map[string][]netip.Addr {
	all := maps.Collect(maps.All(machines))
	for _, address := range addresses {
		isKept := slices.Contains(s.DNSRecords.At(host).Live, address.String())
		isKnown := isNodeAddress(s, address) || s.Addresses.Has(address.String())
		if !isKept || isKnown || !address.IsGlobalUnicast() {
			continue
		}
		answer := httpGetBody(ctx, netip.AddrPortFrom(address, state.HTTPPort).String(), routing.ChallengePath+routing.NodeBeacon(s, "").Token)
		for id := range machines {
			if answer == routing.NodeBeacon(s, id).Answer {
				all[id] = append(slices.Clip(all[id]), address)
			}
		}
	}
	return all
}
