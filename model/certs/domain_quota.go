package certs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Let's Encrypt issues 50 new certificates a week for a registered domain, and does not count renewals. Visitors and pull requests decide how many
// approved hosts and previews there are, so those wait while only ten are left. Other hosts are counted, but never wait.
const (
	newCertificatesPerDomain = 50
	keptForOwner             = 10
	// sharedCertificatesPerDomain is the number of new certificates in a week from which approved hosts and previews get no more.
	sharedCertificatesPerDomain = newCertificatesPerDomain - keptForOwner
)

// domainAtCA is a registered domain at the CA with that directory.
type domainAtCA struct{ directory, domain string }

// registeredDomain returns the public suffix of a host with one more label, or the host itself if it has none, as an IP address.
func registeredDomain(host string) string {
	host = strings.TrimPrefix(host, "*.")
	if domain, err := publicsuffix.EffectiveTLDPlusOne(host); err == nil {
		return domain
	}
	return host
}

// DomainQuota knows the new certificates of the last week, and those that are on order.
type DomainQuota struct {
	s      *state.State
	now    time.Time
	issued map[domainAtCA]map[string]time.Time // by host
}

// NewDomainQuota counts the certificates in State. needs are those of CertificateNeeds.
func NewDomainQuota(s *state.State, needs map[string]CertificateNeed, now time.Time) DomainQuota {
	q := DomainQuota{s, now, map[domainAtCA]map[string]time.Time{}}
	for host, c := range s.Certificates.Refs("") {
		if at := firstIssued(c.Issued); c.Issued.Source == state.FromACME && now.Sub(at).Abs() < issuanceLimitWindow {
			q.count(c.Issued.Origin, host, at)
		}
		if c.Order.Account != "" {
			q.CountOrder(needs[host])
		}
	}
	return q
}

// CountOrder counts a certificate that is being ordered.
func (q DomainQuota) CountOrder(need CertificateNeed) {
	if q.isNew(need) {
		q.count(need.Origin, need.Host, q.now)
	}
}

func (q DomainQuota) count(directory, host string, at time.Time) {
	key := domainAtCA{directory, registeredDomain(host)}
	if q.issued[key] == nil {
		q.issued[key] = map[string]time.Time{}
	}
	q.issued[key][host] = at
}

func (q DomainQuota) isNew(need CertificateNeed) bool {
	return need.Source == state.FromACME && !isRenewable(q.s.Certificates.At(need.Host).Issued, need.Origin, q.now)
}

// isRenewable reports whether a CA would take another certificate for the same host as a renewal.
func isRenewable(c state.IssuedCertificate, origin string, now time.Time) bool {
	return c.Origin == origin && now.Before(c.NotAfter)
}

func firstIssued(c state.IssuedCertificate) time.Time { return cmp.Or(c.FirstAt, c.At) }

// WaitsUntil returns when a host may order its certificate, or the zero time if it need not wait.
func (q DomainQuota) WaitsUntil(need CertificateNeed) time.Time {
	isShared := need.Approved || q.s.Previews.Has(need.System)
	if !isShared || !q.isNew(need) || q.s.Certificates.At(need.Host).Order.Account != "" {
		return time.Time{}
	}
	issued := q.issued[domainAtCA{need.Origin, registeredDomain(need.Host)}]
	if len(issued) < sharedCertificatesPerDomain {
		return time.Time{}
	}
	times := slices.SortedFunc(maps.Values(issued), time.Time.Compare)
	return times[len(times)-sharedCertificatesPerDomain].Add(issuanceLimitWindow)
}

// Shown returns a host's record for people, in which a wait for the quota is a failure. It is not stored, so that the wait ends with its cause.
func (q DomainQuota) Shown(need CertificateNeed, c state.Certificate) state.Certificate {
	if until := q.WaitsUntil(need); !until.IsZero() {
		reason := fmt.Sprintf("it waits until %s, because %s has got %d new certificates within a week, and the other %d are kept for hosts that are neither approved nor previews. Use a wildcard certificate, or another domain",
			until.UTC().Format(time.RFC3339), registeredDomain(need.Host), sharedCertificatesPerDomain, keptForOwner)
		c.Host, c.Failure = need.Host, state.CertificateFailure{Reason: reason, Count: 1, Origin: need.Origin, Inputs: need.Inputs, RetryAt: until, RetryAfter: until}
	}
	return c
}
