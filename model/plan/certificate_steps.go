package plan

import (
	"cmp"
	"crypto/sha256"
	"reflect"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// CertificateStep is what the leader does next for a host.
type CertificateStep string

// Values of CertificateStep.
const (
	CertificateWait     CertificateStep = "wait"
	CertificateTidy     CertificateStep = "tidy" // record CertificateCase.Tidied
	CertificateDrop     CertificateStep = "drop"
	CertificateCleanUp  CertificateStep = "clean up" // withdraw the challenge
	CertificateCheckDNS CertificateStep = "check DNS"
	CertificateObtain   CertificateStep = "obtain"
	CertificateAsk      CertificateStep = "ask" // the CA when to renew
)

// DNSPatience is how long the cluster's own doubts delay an order. Behind NAT only the CA can tell whether they are right.
const DNSPatience = 10 * time.Minute

const (
	unusedCertificateKept = 30 * 24 * time.Hour

	dnsCheckSoon  = 30 * time.Second
	dnsCheckWrong = 5 * time.Minute // at most, while the record is wrong
	dnsCheckEvery = time.Hour

	// Let's Encrypt allows a name so many failed validations an hour, and so many certificates a week.
	caLimit       = 5
	refusalWindow = time.Hour
	issueWindow   = 7 * 24 * time.Hour
	maxRetryAfter = issueWindow

	// firstYear is that of the first release. A machine without a battery boots in an earlier one.
	firstYear = 2026
)

// CertificateCase is what the leader knows about one host.
type CertificateCase struct {
	Need       CertificateNeed
	Have       state.Certificate
	KeyLost    bool      // the managers cannot decrypt the key
	DNSChecked time.Time // by this leader
	Now        time.Time
}

// Next returns the next step. With CertificateWait it also returns until when; zero = until something changes.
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
	case !needed && reached(c.Unused.Add(unusedCertificateKept)):
		return CertificateDrop, time.Time{}
	case !needed:
	case k.Need.ByHTTP() && reached(k.DNSChecked.Add(k.dnsInterval(reached(attempt)))):
		return CertificateCheckDNS, time.Time{}
	case reached(attempt):
		return CertificateObtain, time.Time{}
	case !k.due() && reached(c.Issued.AskAt):
		return CertificateAsk, time.Time{}
	}
	return CertificateWait, wake
}

func (k CertificateCase) dnsInterval(ordering bool) time.Duration {
	switch {
	case ordering:
		return DNSPatience
	case k.Have.DNS.Wrong():
		return min(max(k.DNSChecked.Sub(k.Have.DNS.Since)/10, dnsCheckSoon), dnsCheckWrong)
	}
	return dnsCheckEvery
}

func (k CertificateCase) due() bool {
	c := k.Have
	return c.Issued.Origin != k.Need.Origin || k.KeyLost || k.signedInTheFuture() || c.Requested || c.Failure.Count > 0 || !c.Issued.RenewAt.IsZero() && !k.Now.Before(c.Issued.RenewAt)
}

// signedInTheFuture reports whether the cluster has signed its certificate by a clock that was ahead. A CA has a clock of its own.
func (k CertificateCase) signedInTheFuture() bool {
	return k.Have.Issued.Source == state.FromLocalCA && ClockWasAhead(k.Have.Issued.NotBefore, k.Now)
}

// ClockWasAhead reports whether a time that should have passed is still to come, on a machine that has a clock.
func ClockWasAhead(past, now time.Time) bool { return now.Before(past) && now.Year() >= firstYear }

// RootIsDue reports whether the local CA's root must be signed anew. Clients get years to fetch it before theirs ends.
func RootIsDue(notBefore, notAfter, now time.Time) bool {
	const noticeYears = 10
	return ClockWasAhead(notBefore, now) || now.AddDate(noticeYears, 0, 0).After(notAfter)
}

// NextAttempt returns when to try for a new certificate; zero = not before a person acts.
func (k CertificateCase) NextAttempt() time.Time {
	c := k.Have
	if !k.due() {
		return c.Issued.RenewAt
	}
	after := []time.Time{k.Now, c.Failure.RetryAfter}
	if k.Need.Origin == LetsEncrypt && len(c.Refusals) >= caLimit {
		after = append(after, c.Refusals[0].Add(refusalWindow+time.Minute))
	}
	switch {
	case c.Requested:
	case c.Failure.Count > 0 && c.Failure.RetryAt.IsZero():
		return time.Time{}
	case c.DNS.Wrong() && c.Order.Account == "":
		after = append(after, c.Failure.RetryAt, c.DNS.Since.Add(DNSPatience))
	default:
		after = append(after, c.Failure.RetryAt)
	}
	return slices.MaxFunc(after, time.Time.Compare)
}

// EarliestRequest returns from when a person may ask for an attempt. The week's last certificate is kept for an emergency.
func (k CertificateCase) EarliestRequest() time.Time {
	if issues := k.Have.Issues; k.Need.Origin == LetsEncrypt && !k.due() && len(issues) >= caLimit-1 {
		return issues[len(issues)-(caLimit-1)].Add(issueWindow)
	}
	k.Have.Requested = true
	return k.NextAttempt()
}

// Tidied returns the record without what no longer applies.
func (k CertificateCase) Tidied() state.Certificate {
	c := &k.Have
	if k.Need.Host == "" {
		c.Unused, c.Requested = cmp.Or(c.Unused, k.Now), false
		return *c
	}
	if c.System != k.Need.System && c.Issued.Source == state.FromSecrets { // they are another system's
		c.Issued = state.IssuedCertificate{}
	}
	c.Host, c.System, c.Unused = k.Need.Host, k.Need.System, time.Time{}
	if binding := c.Failure.Origin == k.Need.Origin && c.Failure.RetryAfter.After(k.Now); c.Failure.Inputs != k.Need.Inputs && !binding {
		c.Failure = state.CertificateFailure{}
	}
	fromTheFuture := func(t time.Time) bool { return ClockWasAhead(t.Add(-2*maxRetryAfter), k.Now) } // no pause is that long
	if fromTheFuture(c.Failure.RetryAt) || fromTheFuture(c.Failure.RetryAfter) {
		c.Failure, c.Refusals, c.Requested = state.CertificateFailure{}, nil, true
	}
	if !k.Need.ByHTTP() || fromTheFuture(c.DNS.Since) {
		c.DNS = state.DNSFinding{}
	}
	if k.Need.Source != state.FromACME || !k.due() {
		c.Order = state.CertificateOrder{}
	}
	return *c
}

// WithDNS returns the record after a check of DNS. A mended record ends the back-off.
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

// WithIssued returns the record after a successful attempt.
func (k CertificateCase) WithIssued(issued state.IssuedCertificate) state.Certificate {
	c := k.Have
	if issued.At = k.Now; issued.Source != state.FromSecrets {
		issued.RenewAt = boundRenewal(issued, issued.NotAfter.Add(-issued.NotAfter.Sub(issued.NotBefore)/3))
	}
	if issued.Source == state.FromACME {
		issued.AskAt = k.Now
	}
	if issued.Origin == LetsEncrypt {
		c.Issues = withLatest(c.Issues, k.Now)
	}
	c.Issued, c.Order, c.Failure, c.Requested, c.DNS.Harmless = issued, state.CertificateOrder{}, state.CertificateFailure{}, false, c.DNS.Fault
	return c
}

// WithWindow returns the record after the CA was asked when to renew. A time is zero if it did not say.
func (k CertificateCase) WithWindow(start, end, askAgain time.Time) state.Certificate {
	const usually, least, most = 6 * time.Hour, time.Hour, 24 * time.Hour
	c := k.Have
	if end.After(start) { // the serial number picks the point, so that asking again does not move it
		c.Issued.RenewAt = boundRenewal(c.Issued, start.Add(end.Sub(start)/256*time.Duration(sha256.Sum256([]byte(c.Issued.Serial))[0])))
	}
	c.Issued.AskAt = k.Now.Add(min(max(cmp.Or(askAgain, k.Now.Add(usually)).Sub(k.Now), least), most))
	return c
}

// boundRenewal keeps a faulty CA or clock from causing endless orders, or an expiry.
func boundRenewal(c state.IssuedCertificate, at time.Time) time.Time {
	life := c.NotAfter.Sub(c.NotBefore)
	return c.At.Add(max(min(at.Sub(c.At), c.NotAfter.Sub(c.At)-life/4), min(life/3, time.Hour)))
}

// Setback is a kind of failed attempt.
type Setback int

// Values of Setback.
const (
	SetbackPassing    Setback = iota // the order can go on later
	SetbackRejected                  // the CA does not accept a request
	SetbackValidation                // the CA did not find the proof
	SetbackInput                     // a setting or a secret is wrong
)

// WithFailure returns the record after a failed attempt. retryAfter is zero unless it is known when another may succeed.
func (k CertificateCase) WithFailure(kind Setback, reason string, retryAfter time.Time) state.Certificate {
	c := k.Have
	f := state.CertificateFailure{Reason: reason, Since: cmp.Or(c.Failure.Since, k.Now), Count: c.Failure.Count + 1, Origin: k.Need.Origin, Inputs: k.Need.Inputs}
	first, most := 10*time.Second, time.Hour
	if kind != SetbackPassing {
		first, most, c.Order = 5*time.Minute, 6*time.Hour, state.CertificateOrder{}
	}
	if left := c.Issued.NotAfter.Sub(k.Now); left > 0 { // some attempts must fit before the expiry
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
		c.Refusals = withLatest(c.Refusals, k.Now)
	}
	c.Failure, c.Requested = f, false
	return c
}

func withLatest(times []time.Time, now time.Time) []time.Time {
	return append(slices.Clone(times[max(0, len(times)+1-caLimit):]), now)
}
