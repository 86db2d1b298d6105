package certificates

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/certs"
)

// Let's Encrypt reads from replicas of its database. So for a moment it may not find an order, an authorization or a certificate
// that it has just made, or report the earlier status of an order.

const (
	defaultCALagTimeout = time.Minute    // how long one attempt retries a request that the CA's replication lag may have failed
	downloadRetryPeriod = 24 * time.Hour // how long later attempts keep an order whose certificate may have been issued

	// notDownloadedPrefix starts the failure reason when the order is kept. The next attempt recognises the prefix, even under another leader.
	notDownloadedPrefix = "the CA has not delivered the certificate of a finalized order yet"
)

// recordPossibleCALag records whether the CA's last response may come from a database replica that lags behind.
func (c *acmeClient) recordPossibleCALag(location string) {
	var problem acme.Problem
	_ = json.Unmarshal(c.body, &problem) // a body that is not an ACME problem leaves problem.Type empty
	switch {
	case c.status == http.StatusNotFound, problem.Type == acme.ProblemTypeOrderNotReady:
		if c.firstMisses[location].IsZero() {
			c.firstMisses[location] = time.Now()
		}
		c.missingSince = c.firstMisses[location]
	case c.status < http.StatusBadRequest:
		delete(c.firstMisses, location)
	}
}

// shouldRetryForCALag reports whether the CA's replication lag may explain the last failed request, and the retry time has not run out.
func (j *hostCertificateJob) shouldRetryForCALag(c *acmeClient) bool {
	return !c.missingSince.IsZero() && time.Since(c.missingSince) < j.lagTimeout
}

// awaitsCertificateDownload reports whether an earlier attempt has left an order whose certificate may have been issued.
func (j *hostCertificateJob) awaitsCertificateDownload() bool {
	return strings.HasPrefix(j.Have.Failure.Reason, notDownloadedPrefix)
}

// downloadIsOverdue reports whether to abandon an order whose certificate never arrived, so that a lost order does not block the host for ever.
func (j *hostCertificateJob) downloadIsOverdue() bool {
	return j.awaitsCertificateDownload() && j.Now.Sub(j.Have.Failure.Since) > downloadRetryPeriod
}

// mustKeepOrder reports whether dropping the ACME order after a failed request could lose an issued certificate.
func (j *hostCertificateJob) mustKeepOrder(c *acmeClient) bool {
	mayBeIssued := (c.finalized || j.awaitsCertificateDownload()) && !c.missingSince.IsZero()
	return (c.issued || mayBeIssued) && !j.downloadIsOverdue()
}

// fetchChainRetryingCALag retries fetchCertificateChain while the CA's replicas lag. Each retry continues from the order's current status.
func (j *hostCertificateJob) fetchChainRetryingCALag(ctx context.Context, c *acmeClient) ([]byte, error) {
	if err := j.ensureACMEAccount(ctx, c); err != nil {
		return nil, err
	}
	for pauses := (wait.Backoff{First: orderPollInterval / 4, Most: 4 * orderPollInterval}); ; {
		chain, err := j.fetchCertificateChain(ctx, c)
		if err == nil || !j.shouldRetryForCALag(c) || ctx.Err() != nil {
			return chain, err
		}
		wait.For(ctx, pauses.Next())
	}
}

// markACMEOrderResumable marks a failure so that the next attempt continues the same ACME order.
func markACMEOrderResumable(e *attemptError) error {
	return &attemptError{kind: certs.SetbackPassing, err: fmt.Errorf("%s: %w", notDownloadedPrefix, e.err), until: e.until}
}
