package serving

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// maxRecordsPerIPFamily keeps a DNS response within one UDP datagram.
	maxRecordsPerIPFamily = 8
	// floatingAddressPublishDelay gives a node time to report that it cannot take a floating address, before the address is published in DNS.
	floatingAddressPublishDelay = 3 * faultReportDelay
)

// Tenure is the leader's in-memory history of one host's DNS records. A new leader starts without it, and so only waits for the TTL again. The zero
// value is ready for use.
type Tenure struct {
	backoffs       map[string]*dnsRepublishBackoff // the delay before each address that was recently removed from the DNS records is published again
	unlistedSince  map[string]time.Time            // since when the DNS provider has not listed each value
	candidateSince map[string]time.Time            // since when each floating address has been a candidate for the DNS records
}

// dnsRepublishBackoff delays republishing an address that was removed from DNS. The delay doubles with each removal.
type dnsRepublishBackoff struct {
	withdrawn, fitSince time.Time
	hold                time.Duration
}

// Withdrew records that the given addresses were removed from the DNS records.
func (t *Tenure) Withdrew(values []string, now time.Time) {
	if t.backoffs == nil {
		t.backoffs = map[string]*dnsRepublishBackoff{}
	}
	for _, value := range values {
		before := cmp.Or(t.backoffs[value], &dnsRepublishBackoff{})
		t.backoffs[value] = &dnsRepublishBackoff{withdrawn: now, hold: min(max(2*before.hold, initialFlapHoldTime), maxFlapHoldTime)}
	}
}

// Choose returns the candidate addresses that DNS should list now, and when that may change. A removed address is listed again once it has been a
// candidate for a while, or at once if there is no other.
func (t *Tenure) Choose(candidates map[string]string, live []string, now time.Time) (wanted map[string]string, wake time.Time) {
	candidates, wake = t.withoutNewFloatingAddresses(candidates, live, now)
	wanted = maps.Clone(candidates)
	for value, c := range t.backoffs {
		if _, fit := candidates[value]; !fit {
			c.fitSince = time.Time{}
		} else if c.fitSince = cmp.Or(c.fitSince, now); now.Sub(c.fitSince) < c.hold && !slices.Contains(live, value) {
			delete(wanted, value)
			wake = Earlier(wake, c.fitSince.Add(c.hold))
		}
		if now.Sub(c.withdrawn) > flapWindow+c.hold {
			delete(t.backoffs, value)
		}
	}
	if len(wanted) == 0 {
		wanted = candidates
	}
	return limitRecordsPerFamily(wanted, live), wake
}

// withoutNewFloatingAddresses drops the floating addresses that have been candidates for less than floatingAddressPublishDelay. A host without DNS
// records has nothing to lose, and does not wait.
func (t *Tenure) withoutNewFloatingAddresses(candidates map[string]string, live []string, now time.Time) (proven map[string]string, wake time.Time) {
	proven, held := maps.Clone(candidates), map[string]time.Time{}
	for value, node := range candidates {
		if floats := node == ""; !floats || len(live) == 0 || slices.Contains(live, value) {
			continue
		}
		if held[value] = cmp.Or(t.candidateSince[value], now); now.Sub(held[value]) < floatingAddressPublishDelay {
			delete(proven, value)
			wake = Earlier(wake, held[value].Add(floatingAddressPublishDelay))
		}
	}
	t.candidateSince = held
	return proven, wake
}

// limitRecordsPerFamily keeps at most maxRecordsPerIPFamily addresses of each IP family, preferring those already published.
func limitRecordsPerFamily(addresses map[string]string, live []string) map[string]string {
	kept, counts := map[string]string{}, map[bool]int{}
	for _, value := range slices.Concat(live, state.SortedKeys(addresses)) {
		node, is := addresses[value]
		ip, _ := netip.ParseAddr(value)
		if _, has := kept[value]; is && !has && counts[ip.Is4()] < maxRecordsPerIPFamily {
			kept[value] = node
			counts[ip.Is4()]++
		}
	}
	return kept
}

// Own returns the DNS record values that count as the cluster's own: those in use, plus former ones that resolvers may still cache. wake is when the
// first former value expires.
func (t *Tenure) Own(former, inUse map[string]string, ttl time.Duration, now time.Time) (own map[string]string, wake time.Time) {
	own, gone := maps.Collect(maps.All(inUse)), map[string]time.Time{}
	for _, value := range state.SortedKeys(former) {
		since := cmp.Or(t.unlistedSince[value], now)
		if _, used := inUse[value]; !used && now.Sub(since) < ttl && len(own) < state.MaxDNSValues {
			own[value], wake = former[value], Earlier(wake, since.Add(ttl))
		}
		if _, used := inUse[value]; !used {
			gone[value] = since
		}
	}
	t.unlistedSince = gone
	return own, wake
}

// Earlier returns the earlier of two times. The zero time stands for never.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
