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
	"github.com/isonomia-mesh/isonomia/model/plan"
)

// Let's Encrypt reads from replicas of its database. So for a moment it may not find an order, an authorization or a certificate
// that it has just made, or report the earlier status of an order.

const (
	defaultLagPatience = time.Minute    // for which one attempt repeats a request
	downloadPatience   = 24 * time.Hour // for which further attempts keep an order whose certificate may have been issued

	// notDownloaded begins the reason of a failure after which the order is kept. The next attempt recognises it, also under another leader.
	notDownloaded = "the CA has not delivered the certificate of a finalized order yet"
)

// noteLag records whether the answer that the client has just read may come from a replica that lags.
func (c *client) noteLag(location string) {
	var problem acme.Problem
	_ = json.Unmarshal(c.body, &problem) // any other body leaves the type empty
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

// mayCatchUp reports whether the last request has failed in a way that lag explains, and is still worth repeating.
func (j *job) mayCatchUp(c *client) bool {
	return !c.missingSince.IsZero() && time.Since(c.missingSince) < j.lagPatience
}

// awaitsDownload reports whether an earlier attempt has left an order whose certificate may have been issued.
func (j *job) awaitsDownload() bool {
	return strings.HasPrefix(j.Have.Failure.Reason, notDownloaded)
}

// downloadIsOverdue reports whether to give up such an order, so that a CA that has lost it does not block the host for ever.
func (j *job) downloadIsOverdue() bool {
	return j.awaitsDownload() && j.Now.Sub(j.Have.Failure.Since) > downloadPatience
}

// mustKeepOrder reports whether dropping the order after the last request has failed could lose a certificate.
func (j *job) mustKeepOrder(c *client) bool {
	mayBeIssued := (c.finalized || j.awaitsDownload()) && !c.missingSince.IsZero()
	return (c.issued || mayBeIssued) && !j.downloadIsOverdue()
}

// fetchChainDespiteLag repeats fetchChain, which continues from wherever the CA says that the order is.
func (j *job) fetchChainDespiteLag(ctx context.Context, c *client) ([]byte, error) {
	if err := j.logIn(ctx, c); err != nil {
		return nil, err
	}
	for pause := orderPoll / 4; ; pause = min(2*pause, 4*orderPoll) {
		chain, err := j.fetchChain(ctx, c)
		if err == nil || !j.mayCatchUp(c) || ctx.Err() != nil {
			return chain, err
		}
		wait.For(ctx, pause)
	}
}

// keepingOrder turns a failure into one after which the next attempt continues the same order.
func keepingOrder(e *setbackError) error {
	return &setbackError{kind: plan.SetbackPassing, err: fmt.Errorf("%s: %w", notDownloaded, e.err), until: e.until}
}
