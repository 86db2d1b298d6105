package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func (e *problemChecker) checkCertificates() {
	var failing []certs.CertificateNeed
	needs := certs.CertificateNeeds(e.s)
	quota := certs.NewDomainQuota(e.s, needs, e.seen.Now)
	shown := func(need certs.CertificateNeed) state.Certificate {
		return quota.Shown(need, e.s.Certificates.At(need.Host))
	}
	for _, need := range needs {
		switch _, examined := e.seen.Systems[need.System]; {
		case !examined:
		case !need.Approved:
			e.checkCertificate(need, shown(need))
		case isFailingWhileVisited(shown(need), e.seen.Now):
			failing = append(failing, need)
		}
	}
	if len(failing) > 0 {
		first := slices.MinFunc(failing, func(a, b certs.CertificateNeed) int { return strings.Compare(a.Host, b.Host) })
		failure := shown(first).Failure
		e.addProblem(Problem{Code: CertificateFailing, System: first.System, Subject: "approved hosts", Since: failure.Since, Hint: "isonomia certificates",
			Message: fmt.Sprintf("no new certificate can be obtained for %d of the approved hosts, such as %s: %s", len(failing), first.Host, failure.Reason)})
	}
}

// isFailingWhileVisited selects the approved hosts that are the cluster's problem. It is normal that customers leave, or have wrong DNS records.
func isFailingWhileVisited(c state.Certificate, now time.Time) bool {
	const recently = 24 * time.Hour
	return c.Failure.Count > 0 && !c.DNS.Wrong() && now.Sub(c.Approved) < recently
}

func (e *problemChecker) checkCertificate(need certs.CertificateNeed, c state.Certificate) {
	addf := func(code Code, since time.Time, format string, args ...any) {
		e.addProblem(Problem{Code: code, System: need.System, Subject: c.Host, Since: since, Message: fmt.Sprintf(format, args...), Hint: CertificateHint(need)})
	}
	if c.DNS.Wrong() {
		addf(DNSRecordWrong, c.DNS.Since, "%s; %s", c.DNS.Fault, DNSAdvice(e.s, need))
	}
	switch {
	case c.Failure.Count == 0:
	case c.Issued.Chain == "" && e.s.Systems.At(need.System).PlainAccess(need.Host) != "":
		addf(CertificateMissing, c.Failure.Since, "%s has no certificate, and is still served over plain HTTP: %s", c.Host, c.Failure.Reason)
	case c.Issued.Chain == "":
		addf(CertificateMissing, c.Failure.Since, "%s has no certificate: %s", c.Host, c.Failure.Reason)
	default:
		addf(CertificateFailing, c.Failure.Since, "the certificate of %s cannot be replaced: %s", c.Host, c.Failure.Reason)
	}
	switch end := c.Issued.NotAfter; {
	case c.Issued.Chain == "":
	case e.seen.Now.After(end):
		addf(CertificateExpired, end, "the certificate of %s expired at %s", c.Host, end.UTC().Format(time.RFC3339))
	case e.seen.Now.Before(c.Issued.NotBefore.Add(-time.Hour)):
		addf(CertificateExpired, time.Time{}, "the certificate of %s is not valid before %s: a clock is wrong now, or was wrong when the certificate was issued", c.Host, c.Issued.NotBefore.UTC().Format(time.RFC3339))
	case isNearExpiry(c.Issued.NotBefore, end, e.seen.Now):
		addf(CertificateExpiring, time.Time{}, "the certificate of %s is not valid after %s", c.Host, end.UTC().Format(time.RFC3339))
	}
}

// CertificateHint returns the command with which a user renews or replaces a host's certificate.
func CertificateHint(need certs.CertificateNeed) string {
	if need.Source == state.FromSecrets {
		return "isonomia secret set " + need.Ingress.TLS.Certificate + " --file FILE"
	}
	if need.Host[0] == '*' {
		return "isonomia certificates renew '" + need.Host + "'"
	}
	return "isonomia certificates renew " + need.Host
}

// DNSAdvice returns a sentence that tells the user to which node the host's DNS records should point.
func DNSAdvice(s *state.State, need certs.CertificateNeed) string {
	for _, n := range s.Nodes.All() {
		if n.Serves(need.System, need.Ingress) && n.Takes() {
			return fmt.Sprintf("the host name must lead to port 80 of a node that serves the host, such as %s (%s)", n.Name, n.Host)
		}
	}
	return "none of the nodes that serve this host is up"
}
