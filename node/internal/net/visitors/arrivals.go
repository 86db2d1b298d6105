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

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	lookUpEvery   = time.Minute
	lookUpSoon    = 10 * time.Second       // while visitors are lost: somebody may be changing the records
	lookUpSpacing = 100 * time.Millisecond // more for each host, so that many do not flood the resolver
	lookUpsAtOnce = 8
	// wildcardLabel stands for the star in a look-up.
	wildcardLabel = "isonomia-any"
)

// Lead records where the names of the hosts lead, until ctx ends. It has no timer while there are none.
func (w *Watch) Lead(ctx context.Context, _ uint64) {
	changed, stop := w.cfg.Changes()
	defer stop()
	looked := map[string]time.Time{}
	var seen inputs
	var wake time.Time
	for ; ctx.Err() == nil; wait.Until(ctx, wake, changed) {
		s, began := w.cfg.State(), time.Now()
		if s.Version < state.EntranceVersion || inputsOf(s) == seen && (wake.IsZero() || began.Before(wake)) {
			continue
		}
		seen = inputsOf(s)
		intervals := intervalsOf(s)
		maps.DeleteFunc(looked, func(host string, _ time.Time) bool { return intervals[host] == 0 })
		due := slices.DeleteFunc(state.SortedKeys(intervals), func(host string) bool { return began.Sub(looked[host]) < intervals[host] })
		w.record(ctx, s, due)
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

// inputs are the parts of State that say when a host is due.
type inputs struct {
	systems   state.Table[state.System]
	nodes     state.Table[state.Node]
	entrances state.Table[state.Entrance]
	arrivals  state.Table[state.Arrival]
	addresses state.Table[state.Address]
}

func inputsOf(s *state.State) inputs {
	return inputs{s.Systems, s.Nodes, s.Entrances, s.Arrivals, s.Addresses}
}

// intervalsOf says how often each host is looked up. It includes the recorded hosts that are published no more.
func intervalsOf(s *state.State) map[string]time.Duration {
	intervals := map[string]time.Duration{}
	for name, sys := range s.Systems.Refs("") {
		for _, in := range sys.AllIngresses() {
			for _, host := range in.Hosts {
				awaitsBeacon := in.KeepsRecords() && s.Arrivals.At(host).Elsewhere && len(s.DNSRecords.At(host).Own) == 0
				if intervals[host] = lookUpEvery; awaitsBeacon || len(serving.LossOf(s, name, in, host).Nodes) > 0 {
					intervals[host] = lookUpSoon
				}
			}
		}
	}
	for host := range s.Arrivals.Refs("") {
		if intervals[host] == 0 {
			intervals[host] = lookUpSoon
		}
	}
	for host := range intervals {
		intervals[host] += time.Duration(len(intervals)) * lookUpSpacing
	}
	return intervals
}

// record looks hosts up, and proposes what has changed. A resolver that fails changes nothing.
func (w *Watch) record(ctx context.Context, s *state.State, hosts []string) {
	local := sync.OnceValue(func() map[string][]netip.Addr { return w.cfg.Addresses(ctx, s) })
	var lookUps errgroup.Group
	lookUps.SetLimit(lookUpsAtOnce)
	for _, host := range hosts {
		lookUps.Go(func() error {
			addresses, err := w.lookUp(ctx, s, host)
			if err != nil {
				return err
			}
			var machines map[string][]netip.Addr
			if slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !announced(s, a) }) {
				machines = withTranslated(ctx, s, host, addresses, local())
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

func (w *Watch) lookUp(ctx context.Context, s *state.State, host string) ([]netip.Addr, error) {
	if s.HostOwner(host) == "" || strings.HasSuffix("."+host, ".localhost") { // each visitor's own machine
		return nil, nil
	}
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{address}, nil
	}
	return w.cfg.LookUp(ctx, s, strings.Replace(host, "*", wildcardLabel, 1))
}

func announced(s *state.State, address netip.Addr) bool {
	text := address.String()
	for _, n := range s.Nodes.Refs("") {
		if n.Host == text && !n.Left && !n.Removed {
			return true
		}
	}
	return false
}
