package steering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/net/dnsprovider"
)

const (
	// The records are read again now and then: a person may have changed them, or the token may have ended.
	checkEvery   = 5 * time.Minute
	checkSpacing = time.Second // more for each host, so that many stay within a provider's rate limit
	// A former leader's last write may arrive late, so the first check comes sooner.
	firstCheck = 30 * time.Second

	hostsAtOnce = 8 // of one provider
	maxWrites   = 3 // rounds that a provider may need: add, delete, and one more for a node that fails meanwhile
)

// errCluster marks trouble of the cluster itself, which is no fault of the provider.
var errCluster = errors.New("the cluster does not answer")

// LeadRecords keeps the DNS records of the hosts that ask for it, until ctx ends.
func (m *Manager) LeadRecords(ctx context.Context, _ uint64) {
	limits := map[string]*semaphore.Weighted{}
	lead(ctx, m, m.cfg.Knocked, func(s *state.State) map[string]limitedHost {
		hosts, used := map[string]limitedHost{}, map[string]*semaphore.Weighted{}
		for host := range s.DNSRecords.Refs("") { // unless it is kept, it is to be forgotten
			hosts[host] = limitedHost{Kept: serving.Kept{Host: host}}
		}
		for _, k := range serving.KeptHosts(s) {
			provider := fmt.Sprint(k.System, k.Ingress.DNS.Provider)
			if limits[provider] == nil {
				limits[provider] = semaphore.NewWeighted(hostsAtOnce)
			}
			hosts[k.Host], used[provider] = limitedHost{k, limits[provider]}, limits[provider]
		}
		limits = used
		return hosts
	}, func() step[limitedHost] { return (&recordKeeper{Manager: m}).step })
}

type limitedHost struct {
	serving.Kept
	limit *semaphore.Weighted
}

// recordKeeper keeps the records of one host.
type recordKeeper struct {
	*Manager
	limitedHost
	tenure    serving.Tenure
	tries     tries
	notBefore time.Time // the provider's word
	name      *dnsprovider.Name
	inputs    string // with which name was opened
	checked   bool   // by this leader
}

func (r *recordKeeper) step(ctx context.Context, host limitedHost) (wake time.Time) {
	r.limitedHost = host
	s := r.cfg.Known()
	if !r.Ingress.KeepsRecords() {
		return r.pauseAfter(r.forget(ctx, s))
	}
	inUse, _, goal, wake := r.decide(s, s.DNSRecords.At(r.Host).Live)
	began, hasAddresses := time.Now(), len(r.Eligible(s)) > 0
	if hasAddresses && r.tries.due(goal) && !began.Before(r.notBefore) {
		if err := r.attempt(ctx, s); err != nil {
			return r.pauseAfter(err)
		}
		return time.Now() // for the wake of the new records
	}
	if records, known := s.DNSRecords.Get(r.Host); known {
		forgotten, err := r.record(ctx, records, inUse)
		if wake = serving.Earlier(wake, forgotten); err != nil {
			return r.pauseAfter(err)
		}
	}
	switch {
	case !hasAddresses:
		return wake
	case began.Before(r.notBefore):
		return serving.Earlier(wake, r.notBefore)
	}
	return serving.Earlier(wake, r.tries.next)
}

func (r *recordKeeper) pauseAfter(err error) time.Time {
	if err == nil {
		return time.Time{}
	}
	r.cfg.Log.Debug("a step for DNS records is repeated", "host", r.Host, "err", err)
	return time.Now().Add(stepPause)
}

// forget leaves the records at the provider: the host may still be in use.
func (r *recordKeeper) forget(ctx context.Context, s *state.State) error {
	r.tries = tries{}
	if records, known := s.DNSRecords.Get(r.Host); known {
		return r.cfg.Propose(ctx, state.RecordDNS{Host: r.Host, Records: records, Drop: true})
	}
	return nil
}

// decide returns the cluster's values among live, and the next writes. goal changes with whatever is worth a call to the provider.
func (r *recordKeeper) decide(s *state.State, live []string) (inUse map[string]string, change serving.Change, goal string, wake time.Time) {
	wanted, wake := r.tenure.Choose(r.Reachable(s, live, r.cfg.Knocks()), live, time.Now())
	inUse, foreign := r.Divide(s, live)
	change = serving.NextChange(inUse, foreign, wanted)
	for _, value := range change.Add {
		inUse[value] = wanted[value]
	}
	return inUse, change, fmt.Sprint(plan.ProviderInputs(s, r.System, r.Ingress.DNS.Provider), r.Ingress.DNS.TTL, wanted, foreign), wake
}

// record stores next, with the values that are in use or that resolvers may remember. It returns when they forget the first.
func (r *recordKeeper) record(ctx context.Context, next state.DNSRecords, inUse map[string]string) (wake time.Time, err error) {
	next.Own, wake = r.tenure.Own(next.Own, inUse, r.Ingress.DNS.TTL, time.Now())
	have, known := r.cfg.Known().DNSRecords.Get(r.Host)
	if known && maps.Equal(have.Own, next.Own) && slices.Equal(have.Live, next.Live) && have.Fault == next.Fault {
		return wake, nil
	}
	if err := r.cfg.Propose(ctx, state.RecordDNS{Host: r.Host, Records: next}); err != nil {
		return wake, fmt.Errorf("%w: %w", errCluster, err)
	}
	return wake, nil
}

// attempt brings the records up to date, or notes why that has failed. Its error is the cluster's.
func (r *recordKeeper) attempt(ctx context.Context, s *state.State) error {
	if err := r.limit.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.limit.Release(1)
	err := r.open(s)
	if err == nil {
		err = r.synchronise(ctx)
	}
	if err == nil || errors.Is(err, errCluster) || ctx.Err() != nil {
		return err
	}
	r.name = nil // its zone may have moved
	failure, _ := errors.AsType[*dnsprovider.Error](err)
	if failure != nil {
		r.notBefore = failure.RetryAt
	}
	s = r.cfg.Known()
	records := s.DNSRecords.At(r.Host)
	before := records.Fault
	_, _, goal, _ := r.decide(s, records.Live) // by what the attempt has listed
	if records.Fault = r.tries.failed(goal, before, err); records.Fault == before {
		return nil
	}
	r.emitf(api.EventDNSFailed, r.System, "the DNS records of %s cannot be updated: %s", r.Host, records.Fault.Reason)
	if failure != nil && failure.Output != "" {
		r.emitf(api.EventDNSFailed, r.System, "the DNS hook %s wrote: %s", r.Ingress.DNS.Provider.Hook, failure.Output)
	}
	return r.cfg.Propose(ctx, state.RecordDNS{Host: r.Host, Records: records})
}

func (r *recordKeeper) open(s *state.State) error {
	provider := r.Ingress.DNS.Provider
	inputs := plan.ProviderInputs(s, r.System, provider)
	if r.name != nil && inputs == r.inputs {
		return nil
	}
	name, err := dnsprovider.Open(dnsprovider.Config{State: s, System: r.System, Node: r.cfg.Node, AllowRoot: r.cfg.AllowRoot, Transport: r.cfg.Transport,
		Secret: func(name string) ([]byte, error) { return r.cfg.Secret(s, r.System, name) }}, provider, r.Host)
	if err == nil {
		r.name, r.inputs = name, inputs
	}
	return err
}

// synchronise reads before and after each write. The log has each value before the provider does, so any leader knows it as the cluster's.
func (r *recordKeeper) synchronise(ctx context.Context) error {
	for writes := 0; ; writes++ {
		live, ttls, err := r.name.Addresses(ctx)
		if err != nil {
			return err
		}
		s, err := r.cfg.Read(ctx) // nothing changes without a quorum
		if err != nil {
			return fmt.Errorf("%w: %w", errCluster, err)
		}
		inUse, change, goal, _ := r.decide(s, live)
		records := s.DNSRecords.At(r.Host)
		if records.Live = live; change.IsZero() {
			if err := r.retime(ctx, inUse, live, ttls); err != nil {
				return err
			}
			records.Fault = state.ProviderFault{}
		}
		if _, err := r.record(ctx, records, inUse); err != nil {
			return err
		}
		switch {
		case change.IsZero():
			r.finish(s, goal, inUse, writes > 0)
			return nil
		case writes == maxWrites:
			return errors.New("the DNS provider accepts the changes, but does not list the changed records")
		}
		if err := r.write(ctx, change); err != nil {
			return err
		}
	}
}

func (r *recordKeeper) write(ctx context.Context, change serving.Change) error {
	if slices.ContainsFunc(change.Delete, serving.IsAlias) && len(change.Add) > 0 {
		return r.name.ReplaceAlias(ctx, change.Delete, change.Add, r.Ingress.DNS.TTL)
	}
	if len(change.Delete) > 0 {
		if err := r.name.Delete(ctx, change.Delete); err != nil {
			return err
		}
		r.tenure.Withdrew(change.Delete, time.Now())
	}
	if len(change.Add) == 0 {
		return nil
	}
	return r.name.Add(ctx, change.Add, r.Ingress.DNS.TTL)
}

// retime gives the model's TTL to records that a person has made, if all are the cluster's.
func (r *recordKeeper) retime(ctx context.Context, own map[string]string, live []string, ttls map[string]time.Duration) error {
	differs := func(value string) bool { return ttls[value] != 0 && ttls[value] != r.Ingress.DNS.TTL }
	if len(own) < len(live) || slices.ContainsFunc(live, serving.IsAlias) || !slices.ContainsFunc(live, differs) {
		return nil
	}
	return r.name.Retime(ctx, live, r.Ingress.DNS.TTL)
}

func (r *recordKeeper) finish(s *state.State, goal string, own map[string]string, wrote bool) {
	pause := checkEvery + time.Duration(s.DNSRecords.Len())*checkSpacing
	if !r.checked {
		pause, r.checked = firstCheck, true
	}
	if r.tries.succeeded(goal, time.Now().Add(pause)); !wrote {
		return
	}
	var places []string
	for _, value := range state.SortedKeys(own) {
		if node := own[value]; node != "" {
			value += " (" + s.NodeName(node) + ")"
		}
		places = append(places, value)
	}
	r.emitf(api.EventDNS, r.System, "%s now leads to %s", r.Host, strings.Join(places, ", "))
}
