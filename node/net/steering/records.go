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

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/net/dnsprovider"
)

const (
	// DNS records are re-read at this interval, because a person may have changed them, or the provider's API token may have expired.
	dnsRecordCheckInterval = 5 * time.Minute
	checkDelayPerHost      = time.Second // added to dnsRecordCheckInterval for each host, so that many hosts stay within a provider's rate limit
	// A former leader's last write may arrive late, so a new leader's first check comes sooner.
	firstDNSRecordCheckDelay = 30 * time.Second

	maxConcurrentHosts = 8 // concurrent updates at one DNS provider
	maxDNSWriteRounds  = 3 // write rounds per attempt: add, delete, and one more for a node that fails meanwhile
)

// errClusterUnavailable marks a failure of the cluster itself, which does not count as a failure of the DNS provider.
var errClusterUnavailable = errors.New("the cluster does not answer")

// LeadRecords runs on the leader until ctx ends. It updates the DNS records of the hosts whose ingress asks for managed records.
func (m *Manager) LeadRecords(ctx context.Context, _ uint64) {
	limits := map[string]*semaphore.Weighted{}
	runWorkers(ctx, m, m.cfg.Knocked, func(s *state.State) map[string]rateLimitedHost {
		hosts, used := map[string]rateLimitedHost{}, map[string]*semaphore.Weighted{}
		for host := range s.DNSRecords.Refs("") { // the next loop overwrites hosts that are still managed; the others are dropped from State
			hosts[host] = rateLimitedHost{Host: host}
		}
		for _, k := range serving.KeptHosts(s) {
			provider := fmt.Sprint(k.System, k.Ingress.DNS.Provider)
			if limits[provider] == nil {
				limits[provider] = semaphore.NewWeighted(maxConcurrentHosts)
			}
			hosts[k.Host], used[provider] = rateLimitedHost{k, limits[provider]}, limits[provider]
		}
		limits = used
		return hosts
	}, func() stepFunc[rateLimitedHost] { return (&dnsRecordUpdater{Manager: m}).reconcileHost })
}

type rateLimitedHost struct {
	serving.Kept
	limit *semaphore.Weighted
}

type dnsRecordUpdater struct {
	*Manager
	rateLimitedHost
	tenure    serving.Tenure
	retries   retrySchedule
	notBefore time.Time // the earliest retry that the DNS provider allows
	name      *dnsprovider.Name
	inputs    string // the provider settings with which name was opened
	checked   bool   // this leader has checked the records at least once
}

func (r *dnsRecordUpdater) reconcileHost(ctx context.Context, host rateLimitedHost) (wake time.Time) {
	r.rateLimitedHost = host
	s := r.cfg.Known()
	if !r.Ingress.KeepsRecords() {
		return r.retryTimeAfter(r.stopManagingRecords(ctx, s))
	}
	inUse, _, goal, wake := r.planRecordChange(s, s.DNSRecords.At(r.Host).Live)
	began, hasAddresses := time.Now(), len(r.Eligible(s)) > 0
	if hasAddresses && r.retries.isDue(goal) && !began.Before(r.notBefore) {
		if err := r.tryUpdate(ctx, s); err != nil {
			return r.retryTimeAfter(err)
		}
		return time.Now() // run again at once, to compute the next wake time from the new records
	}
	if records, known := s.DNSRecords.Get(r.Host); known {
		forgotten, err := r.commitRecords(ctx, records, inUse)
		if wake = serving.Earlier(wake, forgotten); err != nil {
			return r.retryTimeAfter(err)
		}
	}
	switch {
	case !hasAddresses:
		return wake
	case began.Before(r.notBefore):
		return serving.Earlier(wake, r.notBefore)
	}
	return serving.Earlier(wake, r.retries.next)
}

func (r *dnsRecordUpdater) retryTimeAfter(err error) time.Time {
	if err == nil {
		return time.Time{}
	}
	r.cfg.Log.Debug("a step for DNS records is repeated", "host", r.Host, "err", err)
	return time.Now().Add(stepRetryPause)
}

// stopManagingRecords stops managing the host's records. It leaves them at the DNS provider, because the host name may still be in use.
func (r *dnsRecordUpdater) stopManagingRecords(ctx context.Context, s *state.State) error {
	r.retries = retrySchedule{}
	if records, known := s.DNSRecords.Get(r.Host); known {
		return r.cfg.Propose(ctx, state.RecordDNS{Host: r.Host, Records: records, Drop: true})
	}
	return nil
}

// planRecordChange returns which of the live record values belong to the cluster, and the next writes. goal is a fingerprint that changes whenever the
// provider should be called again.
func (r *dnsRecordUpdater) planRecordChange(s *state.State, live []string) (inUse map[string]string, change serving.Change, goal string, wake time.Time) {
	wanted, wake := r.tenure.Choose(r.Reachable(s, live, r.cfg.Knocks()), live, time.Now())
	inUse, foreign := r.Divide(s, live)
	change = serving.NextChange(inUse, foreign, wanted)
	for _, value := range change.Add {
		inUse[value] = wanted[value]
	}
	return inUse, change, fmt.Sprint(certs.ProviderInputs(s, r.System, r.Ingress.DNS.Provider), r.Ingress.DNS.TTL, wanted, foreign), wake
}

// commitRecords stores next in State, with the values that are in use or may be cached by resolvers. It returns when the first of these expires.
func (r *dnsRecordUpdater) commitRecords(ctx context.Context, next state.DNSRecords, inUse map[string]string) (wake time.Time, err error) {
	next.Own, wake = r.tenure.Own(next.Own, inUse, r.Ingress.DNS.TTL, time.Now())
	have, known := r.cfg.Known().DNSRecords.Get(r.Host)
	if known && maps.Equal(have.Own, next.Own) && slices.Equal(have.Live, next.Live) && have.Fault == next.Fault {
		return wake, nil
	}
	if err := r.cfg.Propose(ctx, state.RecordDNS{Host: r.Host, Records: next}); err != nil {
		return wake, fmt.Errorf("%w: %w", errClusterUnavailable, err)
	}
	return wake, nil
}

// tryUpdate updates the DNS records, or stores the provider's failure in State. It returns an error only if the cluster itself fails.
func (r *dnsRecordUpdater) tryUpdate(ctx context.Context, s *state.State) error {
	if err := r.limit.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.limit.Release(1)
	err := r.openProvider(s)
	if err == nil {
		err = r.syncRecordsWithProvider(ctx)
	}
	if err == nil || errors.Is(err, errClusterUnavailable) || ctx.Err() != nil {
		return err
	}
	r.name = nil // reopen next time, because the host's DNS zone may have moved
	failure, _ := errors.AsType[*dnsprovider.Error](err)
	if failure != nil {
		r.notBefore = failure.RetryAt
	}
	s = r.cfg.Known()
	records := s.DNSRecords.At(r.Host)
	before := records.Fault
	_, _, goal, _ := r.planRecordChange(s, records.Live) // the goal is computed from the records that the failed attempt has listed
	if records.Fault = r.retries.recordFailure(goal, before, err); records.Fault == before {
		return nil
	}
	r.emitf(api.EventDNSFailed, r.System, "the DNS records of %s cannot be updated: %s", r.Host, records.Fault.Reason)
	if failure != nil && failure.Output != "" {
		r.emitf(api.EventDNSFailed, r.System, "the DNS hook %s wrote: %s", r.Ingress.DNS.Provider.Hook, failure.Output)
	}
	return r.cfg.Propose(ctx, state.RecordDNS{Host: r.Host, Records: records})
}

func (r *dnsRecordUpdater) openProvider(s *state.State) error {
	provider := r.Ingress.DNS.Provider
	inputs := certs.ProviderInputs(s, r.System, provider)
	if r.name != nil && inputs == r.inputs {
		return nil
	}
	name, err := dnsprovider.Open(dnsprovider.Config{State: s, System: r.System, Node: r.cfg.Node, AllowRoot: r.cfg.Allowed.Now().Root, Transport: r.cfg.Transport,
		Secret: func(name string) ([]byte, error) { return r.cfg.Secret(s, r.System, name) }}, provider, r.Host)
	if err == nil {
		r.name, r.inputs = name, inputs
	}
	return err
}

// syncRecordsWithProvider lists the DNS records before and after each write. Each value is committed to State before it is sent to the provider, so that any
// leader recognises it as the cluster's.
func (r *dnsRecordUpdater) syncRecordsWithProvider(ctx context.Context) error {
	for writes := 0; ; writes++ {
		live, ttls, err := r.name.Addresses(ctx)
		if err != nil {
			return err
		}
		s, err := r.cfg.Read(ctx) // the read fails without a quorum, and then no DNS record may change
		if err != nil {
			return fmt.Errorf("%w: %w", errClusterUnavailable, err)
		}
		inUse, change, goal, _ := r.planRecordChange(s, live)
		records := s.DNSRecords.At(r.Host)
		if records.Live = live; change.IsZero() {
			if err := r.updateTTL(ctx, inUse, live, ttls); err != nil {
				return err
			}
			records.Fault = state.ProviderFault{}
		}
		if _, err := r.commitRecords(ctx, records, inUse); err != nil {
			return err
		}
		switch {
		case change.IsZero():
			r.recordSuccess(s, goal, inUse, writes > 0)
			return nil
		case writes == maxDNSWriteRounds:
			return errors.New("the DNS provider accepts the changes, but does not list the changed records")
		}
		if err := r.writeChangeToProvider(ctx, change); err != nil {
			return err
		}
	}
}

func (r *dnsRecordUpdater) writeChangeToProvider(ctx context.Context, change serving.Change) error {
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

// updateTTL sets the configured TTL on records that a person created, provided that all of them point to the cluster.
func (r *dnsRecordUpdater) updateTTL(ctx context.Context, own map[string]string, live []string, ttls map[string]time.Duration) error {
	differs := func(value string) bool { return ttls[value] != 0 && ttls[value] != r.Ingress.DNS.TTL }
	if len(own) < len(live) || slices.ContainsFunc(live, serving.IsAlias) || !slices.ContainsFunc(live, differs) {
		return nil
	}
	return r.name.Retime(ctx, live, r.Ingress.DNS.TTL)
}

func (r *dnsRecordUpdater) recordSuccess(s *state.State, goal string, own map[string]string, wrote bool) {
	pause := dnsRecordCheckInterval + time.Duration(s.DNSRecords.Len())*checkDelayPerHost
	if !r.checked {
		pause, r.checked = firstDNSRecordCheckDelay, true
	}
	if r.retries.recordSuccess(goal, time.Now().Add(pause)); !wrote {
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
