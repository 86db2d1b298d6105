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
	// maxPerFamily keeps an answer within one datagram.
	maxPerFamily = 8
	// probation lets the holder of a floating address report that it cannot have it.
	probation = 3 * raiseAfter
)

// Tenure is what a leader remembers of the records of one host. A new leader lacks it, and only waits for the TTL anew.
// The zero value is ready.
type Tenure struct {
	returns map[string]*comeback // of the addresses that were withdrawn lately
	gone    map[string]time.Time // since when the provider has not listed a value
	held    map[string]time.Time // since when a floating address has been a candidate
}

// comeback is the wait of an address that was withdrawn. It doubles each time, as that of an obstacle does.
type comeback struct {
	withdrawn, fitSince time.Time
	hold                time.Duration
}

// Withdrew notes that addresses were taken out of the records.
func (t *Tenure) Withdrew(values []string, now time.Time) {
	if t.returns == nil {
		t.returns = map[string]*comeback{}
	}
	for _, value := range values {
		before := cmp.Or(t.returns[value], &comeback{})
		t.returns[value] = &comeback{withdrawn: now, hold: min(max(2*before.hold, firstHold), longestHold)}
	}
}

// Choose returns the candidates that the records should have now, and when that may change. An address that was withdrawn returns
// once it has been a candidate for a while, or at once if there is no other.
func (t *Tenure) Choose(candidates map[string]string, live []string, now time.Time) (wanted map[string]string, wake time.Time) {
	candidates, wake = t.proven(candidates, live, now)
	wanted = maps.Clone(candidates)
	for value, c := range t.returns {
		if _, fit := candidates[value]; !fit {
			c.fitSince = time.Time{}
		} else if c.fitSince = cmp.Or(c.fitSince, now); now.Sub(c.fitSince) < c.hold && !slices.Contains(live, value) {
			delete(wanted, value)
			wake = Earlier(wake, c.fitSince.Add(c.hold))
		}
		if now.Sub(c.withdrawn) > flapWindow+c.hold {
			delete(t.returns, value)
		}
	}
	if len(wanted) == 0 {
		wanted = candidates
	}
	return few(wanted, live), wake
}

// proven leaves out the floating addresses that are on probation. A host without records has nothing to lose, and does not wait.
func (t *Tenure) proven(candidates map[string]string, live []string, now time.Time) (proven map[string]string, wake time.Time) {
	proven, held := maps.Clone(candidates), map[string]time.Time{}
	for value, node := range candidates {
		if floats := node == ""; !floats || len(live) == 0 || slices.Contains(live, value) {
			continue
		}
		if held[value] = cmp.Or(t.held[value], now); now.Sub(held[value]) < probation {
			delete(proven, value)
			wake = Earlier(wake, held[value].Add(probation))
		}
	}
	t.held = held
	return proven, wake
}

// few keeps at most maxPerFamily addresses of each family, the published ones first.
func few(addresses map[string]string, live []string) map[string]string {
	kept, counts := map[string]string{}, map[bool]int{}
	for _, value := range slices.Concat(live, state.SortedKeys(addresses)) {
		node, is := addresses[value]
		ip, _ := netip.ParseAddr(value)
		if _, has := kept[value]; is && !has && counts[ip.Is4()] < maxPerFamily {
			kept[value] = node
			counts[ip.Is4()]++
		}
	}
	return kept
}

// Own returns the next state.DNSRecords.Own: the values in use, and the former ones that resolvers may still have. wake is when the
// first of those is forgotten.
func (t *Tenure) Own(former, inUse map[string]string, ttl time.Duration, now time.Time) (own map[string]string, wake time.Time) {
	own, gone := maps.Collect(maps.All(inUse)), map[string]time.Time{}
	for _, value := range state.SortedKeys(former) {
		since := cmp.Or(t.gone[value], now)
		if _, used := inUse[value]; !used && now.Sub(since) < ttl && len(own) < state.MaxDNSValues {
			own[value], wake = former[value], Earlier(wake, since.Add(ttl))
		}
		if _, used := inUse[value]; !used {
			gone[value] = since
		}
	}
	t.gone = gone
	return own, wake
}

// Earlier returns the earlier of two times. The zero time stands for never.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
