package certs

import (
	"cmp"
	"crypto/sha256"
	"reflect"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// CertificateStep is the leader's next action for the TLS certificate of a host.
type CertificateStep string

// Values of CertificateStep: the leader's possible actions for a host's TLS certificate.
const (
	CertificateWait     CertificateStep = "wait"
	CertificateTidy     CertificateStep = "tidy" // store the certificate's record without outdated failures and orders (CertificateCase.Tidied)
	CertificateDrop     CertificateStep = "drop"
	CertificateCleanUp  CertificateStep = "clean up" // withdraw the ACME challenge
	CertificateCheckDNS CertificateStep = "check DNS"
	CertificateObtain   CertificateStep = "obtain"
	CertificateAsk      CertificateStep = "ask" // ask the CA when to renew the certificate
)

// DNSPatience is the longest that a failed DNS check delays a certificate order. Behind NAT the check can be wrong, so the CA decides in the end.
const DNSPatience = 10 * time.Minute

const (
	unusedCertificateRetention = 30 * 24 * time.Hour

	minDNSCheckInterval      = 30 * time.Second
	maxWrongDNSCheckInterval = 5 * time.Minute // longest interval between checks while the DNS record is wrong
	normalDNSCheckInterval   = time.Hour

	// For each host name, Let's Encrypt allows this many failed validations per hour, and this many certificates per week.
	letsEncryptRateLimit        = 5
	failedValidationLimitWindow = time.Hour
	issuanceLimitWindow         = 7 * 24 * time.Hour
	maxRetryAfter               = issuanceLimitWindow

	// firstReleaseYear detects an unset clock: a machine without a clock battery boots with an earlier year.
	firstReleaseYear = 2026
)

// CertificateCase holds all facts from which the leader decides the next step for one host's certificate.
type CertificateCase struct {
	Need       CertificateNeed
	Have       state.Certificate
	KeyLost    bool      // the managers cannot decrypt the certificate's private key
	DNSChecked time.Time // when the current leader last checked the host's DNS record
	IsUpgraded bool      // as State.IsUpgraded
	Now        time.Time
}

// Next returns the next step for the certificate. With CertificateWait, wake is the end of the wait, or zero to wait until the facts change.
func (k CertificateCase) Next() (step CertificateStep, wake time.Time) {
	reached := func(t time.Time) bool {
		if t.After(k.Now) && (wake.IsZero() || t.Before(wake)) {
			wake = t
		}
		return !t.IsZero() && !t.After(k.Now)
	}
	c, needed, attempt := k.Have, k.Need.Host != "", k.NextAttempt()
	switch {
	case c.Challenge.Answer != "" && (c.Order.Account == "" || c.System != k.Need.System):
		return CertificateCleanUp, time.Time{}
	case !reflect.DeepEqual(k.Tidied(), c):
		return CertificateTidy, time.Time{}
	case !needed && reached(c.Unused.Add(unusedCertificateRetention)):
		return CertificateDrop, time.Time{}
	case !needed:
	case k.Need.Approved && reached(k.abandonedAt()):
		return CertificateDrop, time.Time{}
	case k.Need.Approved && k.Need.ByHTTP() && reached(c.Approved) && k.isApprovalValid() && k.needsNewCertificate() && k.DNSChecked.Before(c.Approved):
		return CertificateCheckDNS, time.Time{}
	case !k.Need.Approved && k.Need.ByHTTP() && reached(k.DNSChecked.Add(k.dnsCheckInterval(reached(attempt)))):
		return CertificateCheckDNS, time.Time{}
	case reached(attempt):
		return CertificateObtain, time.Time{}
	case !k.needsNewCertificate() && reached(c.Issued.AskAt):
		return CertificateAsk, time.Time{}
	}
	return CertificateWait, wake
}

func (k CertificateCase) dnsCheckInterval(ordering bool) time.Duration {
	switch {
	case ordering:
		return DNSPatience
	case k.Have.DNS.Wrong():
		return min(max(k.DNSChecked.Sub(k.Have.DNS.Since)/10, minDNSCheckInterval), maxWrongDNSCheckInterval)
	}
	return normalDNSCheckInterval
}

func (k CertificateCase) needsNewCertificate() bool {
	c := k.Have
	return c.Issued.Origin != k.Need.Origin || k.KeyLost || k.wasSignedWithClockAhead() || c.Requested || c.Failure.Count > 0 || !c.Issued.RenewAt.IsZero() && !k.Now.Before(c.Issued.RenewAt)
}

// wasSignedWithClockAhead reports whether the local CA signed the certificate while the cluster's clock was ahead. Other CAs have their own clocks.
func (k CertificateCase) wasSignedWithClockAhead() bool {
	return k.Have.Issued.Source == state.FromLocalCA && ClockWasAhead(k.Have.Issued.NotBefore, k.Now)
}

// ClockWasAhead reports whether a recorded time lies in the future. It is false if the machine's own clock is obviously unset.
func ClockWasAhead(past, now time.Time) bool {
	return now.Before(past) && now.Year() >= firstReleaseYear
}

// RootIsDue reports whether the local CA's root certificate must be renewed. That happens years early, so that clients have time to fetch it.
func RootIsDue(notBefore, notAfter, now time.Time) bool {
	const noticeYears = 10
	return ClockWasAhead(notBefore, now) || now.AddDate(noticeYears, 0, 0).After(notAfter)
}

// NextAttempt returns when to order a new certificate. The zero time means that a user must act first, or that an approved host needs a visit.
func (k CertificateCase) NextAttempt() time.Time {
	c := k.Have
	if !k.needsNewCertificate() {
		return c.Issued.RenewAt
	}
	after := []time.Time{k.Now, c.Failure.RetryAfter}
	if k.Need.Origin == LetsEncrypt && len(c.Refusals) >= letsEncryptRateLimit {
		after = append(after, c.Refusals[0].Add(failedValidationLimitWindow+time.Minute))
	}
	switch {
	case c.Requested:
	case k.Need.Approved && (!k.isApprovalValid() || c.DNS.Wrong()): // anybody can visit a host that points elsewhere, and failed orders use up the CA's quota
		return time.Time{}
	case c.Failure.Count > 0 && c.Failure.RetryAt.IsZero():
		return time.Time{}
	case c.DNS.Wrong() && c.Order.Account == "":
		after = append(after, c.Failure.RetryAt, c.DNS.Since.Add(DNSPatience))
	default:
		after = append(after, c.Failure.RetryAt)
	}
	return slices.MaxFunc(after, time.Time.Compare)
}

// EarliestRequest returns the earliest time for a renewal on a user's request. The last certificate of the weekly limit is kept for emergencies.
func (k CertificateCase) EarliestRequest() time.Time {
	if issues := k.Have.Issues; k.Need.Origin == LetsEncrypt && !k.needsNewCertificate() && len(issues) >= letsEncryptRateLimit-1 {
		return issues[len(issues)-(letsEncryptRateLimit-1)].Add(issuanceLimitWindow)
	}
	k.Have.Requested = true
	return k.NextAttempt()
}

// Tidied returns the certificate's record without the failures, orders and DNS findings that no longer apply.
func (k CertificateCase) Tidied() state.Certificate {
	c := &k.Have
	if k.Need.Host == "" {
		c.Unused, c.Requested = cmp.Or(c.Unused, k.Now), false
		return *c
	}
	if c.System != k.Need.System && c.Issued.Source == state.FromSecrets { // Drop the certificate, because it came from the secrets of another system.
		c.Issued = state.IssuedCertificate{}
	}
	c.Host, c.System, c.Unused = k.Need.Host, k.Need.System, time.Time{}
	if !k.Need.Approved {
		c.Approved = time.Time{}
	} else if k.KeyLost { // Only the leader notices a lost key, and the other nodes must know that the host needs an approval.
		c.Issued.RenewAt = c.Issued.At
	}
	if binding := c.Failure.Origin == k.Need.Origin && c.Failure.RetryAfter.After(k.Now); c.Failure.Inputs != k.Need.Inputs && !binding {
		c.Failure = state.CertificateFailure{}
	}
	fromTheFuture := func(t time.Time) bool { return ClockWasAhead(t.Add(-2*maxRetryAfter), k.Now) } // no back-off lasts that long, so such a time was recorded while the clock was ahead
	if fromTheFuture(c.Failure.RetryAt) || fromTheFuture(c.Failure.RetryAfter) {
		c.Failure, c.Refusals, c.Requested = state.CertificateFailure{}, nil, true
	}
	if !k.Need.ByHTTP() || fromTheFuture(c.DNS.Since) {
		c.DNS = state.DNSFinding{}
	}
	if k.Need.Source != state.FromACME || !k.needsNewCertificate() {
		c.Order = state.CertificateOrder{}
	}
	return *c
}

// WithDNS returns the certificate's record after a DNS check. If the DNS record has been repaired, the back-off ends.
func (k CertificateCase) WithDNS(fault string) state.Certificate {
	c := k.Have
	c.DNS.Fault = fault
	switch was := k.Have.DNS.Wrong(); {
	case c.DNS.Wrong() && !was:
		c.DNS.Since = k.Now
	case !c.DNS.Wrong() && was && c.Failure.Count > 0:
		c.Failure.RetryAt = k.Now
	}
	return c
}

// WithIssued returns the certificate's record after a certificate has been issued.
func (k CertificateCase) WithIssued(issued state.IssuedCertificate) state.Certificate {
	c := k.Have
	if issued.At = k.Now; issued.Source != state.FromSecrets {
		issued.RenewAt = clampRenewalTime(issued, issued.NotAfter.Add(-issued.NotAfter.Sub(issued.NotBefore)/3))
	}
	if issued.Source == state.FromACME {
		issued.AskAt = k.Now
	}
	if issued.Source == state.FromACME && k.IsUpgraded && isRenewable(c.Issued, issued.Origin, k.Now) {
		issued.FirstAt = firstIssued(c.Issued)
	}
	if issued.Origin == LetsEncrypt {
		c.Issues = appendRecentTime(c.Issues, k.Now)
	}
	c.Issued, c.Order, c.Failure, c.Requested, c.DNS.Harmless = issued, state.CertificateOrder{}, state.CertificateFailure{}, false, c.DNS.Fault
	return c
}

// WithWindow returns the certificate's record after the CA has suggested a renewal window. A time is zero if the CA did not give it.
func (k CertificateCase) WithWindow(start, end, askAgain time.Time) state.Certificate {
	const usually, least, most = 6 * time.Hour, time.Hour, 24 * time.Hour
	c := k.Have
	if end.After(start) { // The serial number selects the time within the window, so that asking the CA again gives the same time.
		c.Issued.RenewAt = clampRenewalTime(c.Issued, start.Add(end.Sub(start)/256*time.Duration(sha256.Sum256([]byte(c.Issued.Serial))[0])))
	}
	c.Issued.AskAt = k.Now.Add(min(max(cmp.Or(askAgain, k.Now.Add(usually)).Sub(k.Now), least), most))
	return c
}

// clampRenewalTime limits a renewal time, so that a faulty CA or clock causes neither endless orders nor an expired certificate.
func clampRenewalTime(c state.IssuedCertificate, at time.Time) time.Time {
	life := c.NotAfter.Sub(c.NotBefore)
	return c.At.Add(max(min(at.Sub(c.At), c.NotAfter.Sub(c.At)-life/4), min(life/3, time.Hour)))
}

// Setback classifies a failed attempt to get a certificate.
type Setback int

// Values of Setback: the ways in which ordering a certificate can fail.
const (
	SetbackPassing    Setback = iota // a temporary failure: the order can continue later
	SetbackRejected                  // the certificate authority does not accept a request
	SetbackValidation                // the CA could not validate the challenge
	SetbackInput                     // a setting or a secret is wrong
)

// WithFailure returns the certificate's record after a failed order. retryAfter is when a retry may succeed, or zero if that is unknown.
func (k CertificateCase) WithFailure(kind Setback, reason string, retryAfter time.Time) state.Certificate {
	c := k.Have
	f := state.CertificateFailure{Reason: reason, Since: cmp.Or(c.Failure.Since, k.Now), Count: c.Failure.Count + 1, Origin: k.Need.Origin, Inputs: k.Need.Inputs}
	first, most := 10*time.Second, time.Hour
	if kind != SetbackPassing {
		first, most, c.Order = 5*time.Minute, 6*time.Hour, state.CertificateOrder{}
	}
	if left := c.Issued.NotAfter.Sub(k.Now); left > 0 { // Shorten the back-off, so that several attempts fit in before the certificate expires.
		most = min(most, max(first, left/4))
	}
	if kind != SetbackInput {
		f.RetryAt = k.Now.Add(min(first<<min(f.Count-1, 10), most))
	}
	if retryAfter.After(k.Now) {
		f.RetryAfter = k.Now.Add(min(retryAfter.Sub(k.Now), maxRetryAfter))
		f.RetryAt = cmp.Or(f.RetryAt, f.RetryAfter)
	}
	if kind == SetbackValidation && k.Need.Origin == LetsEncrypt {
		c.Refusals = appendRecentTime(c.Refusals, k.Now)
	}
	c.Failure, c.Requested = f, false
	return c
}

func appendRecentTime(times []time.Time, now time.Time) []time.Time {
	return append(slices.Clone(times[max(0, len(times)+1-letsEncryptRateLimit):]), now)
}
