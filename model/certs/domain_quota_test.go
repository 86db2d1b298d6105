package certs

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestTheOwnerKeepsTenCertificatesAWeek(t *testing.T) {
	t.Parallel()
	const day, last = 24 * time.Hour, "last.shop.co.uk"
	now := time.Unix(1_800_000_000, 0)
	need := func(host, system string, approved bool) CertificateNeed {
		return CertificateNeed{Host: host, System: system, Source: state.FromACME, Origin: LetsEncrypt, Approved: approved}
	}
	issue := func(have state.Certificate, origin string, ago time.Duration) state.Certificate {
		at := now.Add(-ago)
		return CertificateCase{Have: have, Now: at, IsUpgraded: true}.WithIssued(state.IssuedCertificate{Source: state.FromACME, Origin: origin, NotBefore: at, NotAfter: at.Add(90 * day)})
	}
	none := state.Certificate{}
	fresh, ordered := issue(none, LetsEncrypt, day), state.Certificate{Order: state.CertificateOrder{Account: "account"}}
	customer := need("new.shop.co.uk", "shop", true)
	for name, test := range map[string]struct {
		last  state.Certificate // all others of the domain's share were issued two days ago
		need  CertificateNeed
		waits time.Duration
	}{
		"one is left":               {none, customer, 0},
		"an approved host":          {fresh, customer, 5 * day},
		"a preview":                 {fresh, need("*.pr-1.shop.co.uk", "pr-1", false), 5 * day},
		"the owner":                 {fresh, need("status.shop.co.uk", "shop", false), 0},
		"another domain":            {fresh, need("www.other.co.uk", "shop", true), 0},
		"a renewal":                 {fresh, need(last, "shop", true), 0},
		"the last is on order":      {ordered, customer, 5 * day},
		"that order goes on":        {ordered, need(last, "shop", true), 0},
		"the last is a week old":    {issue(none, LetsEncrypt, 7*day), customer, 0},
		"the last was a renewal":    {issue(issue(none, LetsEncrypt, 60*day), LetsEncrypt, day), customer, 0},
		"the last was new, renewed": {issue(issue(none, LetsEncrypt, 6*day), LetsEncrypt, day), customer, day},
		"the last is another CA's":  {issue(none, LetsEncryptStaging, day), customer, 0},
	} {
		s := &state.State{}
		s.Previews, s.Certificates = s.Previews.Set("pr-1", state.Preview{CopyOf: "shop"}), s.Certificates.Set(last, test.last)
		for i := range sharedCertificatesPerDomain - 1 {
			s.Certificates = s.Certificates.Set(fmt.Sprintf("www.%d.shop.co.uk", i), issue(none, LetsEncrypt, 2*day))
		}
		quota := NewDomainQuota(s, map[string]CertificateNeed{last: need(last, "shop", true)}, now)
		if until := quota.WaitsUntil(test.need); until.IsZero() != (test.waits == 0) || !until.IsZero() && until.Sub(now) != test.waits {
			t.Errorf("%s: waits until %v, want %v", name, until, test.waits)
		}
		if shown := quota.Shown(test.need, none); (shown.Failure.Reason != "") != (test.waits > 0) {
			t.Errorf("%s: shown as %+v", name, shown.Failure)
		}
	}
}
