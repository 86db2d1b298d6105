package visitors

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/net/redirects"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	probeInterval               = time.Minute
	probeIntervalWhileFailing   = 20 * time.Second // the probe interval while a check fails, because somebody may be fixing the cause
	redirectCheckTimeout        = 10 * time.Second
	maxConcurrentRedirectChecks = 8
	maxConcurrentPortProbes     = 512 // enough to probe all nodes of a large cluster within one probeTimeout
	maxProbingNodes             = 3   // managers that probe the public ports; with three, each of them is still probed by two others
	// KnockPatience is how long to wait for another node to probe ports with Knock.
	KnockPatience = probeTimeout + 2*time.Second
)

type probeResults struct {
	latest  atomic.Pointer[serving.Findings]
	changed chan struct{} // signals new results; has capacity 1, or is nil
}

func (b *probeResults) load() serving.Findings {
	if found := b.latest.Load(); found != nil {
		return *found
	}
	return nil
}

func (b *probeResults) publish(found serving.Findings) {
	b.latest.Store(&found)
	wait.Wake(b.changed)
}

// Visits returns the results of the port probes and redirect checks that this node has run as the leader.
func (w *Watch) Visits() serving.Visits {
	return serving.Visits{Doors: w.portResults.load(), Loops: w.redirectResults.load()}
}

// Knocked returns a channel that is signalled after each round of port probes. It supports only one reader.
func (w *Watch) Knocked() <-chan struct{} { return w.portResults.changed }

// LeadKnocks periodically asks managers to connect to each node's public ports, until ctx ends.
func (w *Watch) LeadKnocks(ctx context.Context, _ uint64) {
	runPeriodicProbes(ctx, w, &w.portResults, serving.DoorsToTry, w.findUnreachablePorts)
}

// LeadVisits periodically checks the hosts behind a CDN for redirect loops, until ctx ends.
func (w *Watch) LeadVisits(ctx context.Context, _ uint64) {
	runPeriodicProbes(ctx, w, &w.redirectResults, serving.Detours, w.findRedirectLoops)
}

// runPeriodicProbes probes all subjects (ports or hosts) each minute, and whenever a new one appears. It sets no timer while there are none.
func runPeriodicProbes[T any](ctx context.Context, w *Watch, b *probeResults, subjectsOf func(*state.State) map[string]T, failing func(context.Context, *state.State, map[string]T) []string) {
	changed, stop := w.cfg.Changes()
	defer stop()
	defer b.publish(nil)
	var seen dnsLookupStateInputs
	var wake time.Time
	for ; ctx.Err() == nil; wait.Until(ctx, wake, changed) {
		s, began, found := w.cfg.State(), time.Now(), b.load()
		isDue := found == nil || !wake.IsZero() && !began.Before(wake)
		if !isDue && stateInputsOf(s) == seen {
			continue
		}
		seen = stateInputsOf(s)
		subjects := subjectsOf(s)
		keys := state.SortedKeys(subjects)
		if !isDue && !slices.ContainsFunc(keys, func(key string) bool { _, tried := found[key]; return !tried }) {
			found = maps.Clone(found)
			maps.DeleteFunc(found, func(key string, _ serving.Finding) bool { _, stays := subjects[key]; return !stays }) // forget removed ports and hosts, so that they are probed again if they come back
			b.publish(found)
			wait.Rest(ctx, began)
			continue
		}
		failed := failing(ctx, s, subjects)
		found = found.After(keys, failed, began)
		b.publish(found)
		switch {
		case len(keys) == 0:
			wake = time.Time{}
		case found.InDoubt():
			wake = began.Add(serving.ConfirmAfter)
		case len(failed) > 0:
			wake = time.Now().Add(probeIntervalWhileFailing)
		default:
			wake = time.Now().Add(probeInterval)
		}
	}
}

// findUnreachablePorts returns the keys of the ports that the probing managers cannot connect to. It asks no worker node, because an untrusted node
// could lie to attract the traffic.
func (w *Watch) findUnreachablePorts(ctx context.Context, s *state.State, doors map[string]serving.Door) []string {
	witnesses := []string{w.cfg.Node}
	for id, n := range s.Nodes.Refs("") {
		if n.Server && !n.Down && s.IsMember(id) && id != w.cfg.Node && len(witnesses) < maxProbingNodes {
			witnesses = append(witnesses, id)
		}
	}
	var addresses []netip.AddrPort
	canJudge := false
	for _, door := range doors {
		addresses = append(addresses, door.Address)
		canJudge = canJudge || len(witnesses) > 1 || door.Node != w.cfg.Node
	}
	if !canJudge {
		return nil
	}
	reached := w.cfg.Knock(ctx, witnesses, addresses)
	return slices.DeleteFunc(state.SortedKeys(doors), func(key string) bool { return !doors[key].IsShut(reached) })
}

// Knock probes TCP addresses from this machine, and returns the addresses that accept a connection.
func Knock(ctx context.Context, addresses []netip.AddrPort) ([]netip.AddrPort, error) {
	dialer := net.Dialer{Timeout: probeTimeout}
	reached := filterConcurrently(addresses, maxConcurrentPortProbes, func(address netip.AddrPort) bool {
		conn, err := dialer.DialContext(ctx, "tcp", address.String())
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	return reached, ctx.Err()
}

func (w *Watch) findRedirectLoops(ctx context.Context, s *state.State, urls map[string]string) []string {
	return filterConcurrently(state.SortedKeys(urls), maxConcurrentRedirectChecks, func(host string) bool {
		ctx, cancel := context.WithTimeout(ctx, redirectCheckTimeout)
		defer cancel()
		addresses, err := w.lookUpHost(ctx, s, host)
		return err == nil && redirects.ForEver(ctx, urls[host]+"/", dialGlobalUnicast(addresses))
	})
}

// dialGlobalUnicast dials only the global unicast addresses in the list, so that a DNS record cannot point the check at this machine's loopback
// services or its cloud metadata service.
func dialGlobalUnicast(addresses []netip.Addr) redirects.Dial {
	dialer := net.Dialer{Timeout: probeTimeout}
	return func(ctx context.Context, network, hostPort string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(hostPort) // cannot fail: the HTTP transport built hostPort
		for _, address := range addresses {
			if !address.IsGlobalUnicast() {
				continue
			}
			if conn, err := dialer.DialContext(ctx, network, net.JoinHostPort(address.String(), port)); err == nil {
				return conn, nil
			}
		}
		return nil, fmt.Errorf("no address of %s answers", hostPort)
	}
}

func filterConcurrently[T any](all []T, atOnce int, test func(T) bool) (passed []T) {
	results := make([]bool, len(all))
	var tests errgroup.Group
	tests.SetLimit(atOnce)
	for i := range all {
		tests.Go(func() error { results[i] = test(all[i]); return nil })
	}
	_ = tests.Wait()
	for i, passes := range results {
		if passes {
			passed = append(passed, all[i])
		}
	}
	return passed
}
