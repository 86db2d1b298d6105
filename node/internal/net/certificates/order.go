package certificates

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"net/http"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	orderTimeout = maxHookWait + 15*time.Minute // the CA's Retry-After could make a poll last for ever
	orderPoll    = time.Second
)

// order begins an order, or continues the one in State from wherever the CA says that it is.
func (j *job) order(ctx context.Context) (issued state.IssuedCertificate, err error) {
	if by, _ := j.Need.Ingress.Challenger(); !j.Need.ByHTTP() {
		if _, err := j.openRecord(by, txtRecord(j.host)); err != nil {
			return issued, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	c := newClient(j.Need.Origin, j.s.Cluster.Issuers.Settings.Roots)
	defer c.close()
	chain, err := j.fetchChainDespiteLag(ctx, c)
	if p, _ := errors.AsType[acme.Problem](err); p.Type == acme.ProblemTypeAccountDoesNotExist {
		return issued, cmp.Or(j.forgetAccount(ctx), plainly(err))
	}
	if err != nil && j.mustKeepOrder(c) {
		return issued, keepingOrder(c.explain(err))
	}
	if err != nil {
		return issued, c.explain(err)
	}
	issued, err = j.accept(chain, j.keys.Open(j.Have.Order.Key, forHost(j.host)))
	return issued, as(plan.SetbackRejected, err)
}

func (j *job) fetchChain(ctx context.Context, c *client) ([]byte, error) {
	o, err := j.openOrder(ctx, c)
	for last := ""; err == nil && o.Status != acme.StatusValid; {
		if o.Status == last {
			wait.For(ctx, orderPoll)
		}
		if last, err = o.Status, j.advance(ctx, c, o); err == nil {
			o, err = c.GetOrder(ctx, c.account, o)
		}
	}
	if err != nil {
		return nil, err
	}
	c.issued = true
	chains, err := c.GetCertificateChain(ctx, c.account, o.Certificate)
	if err != nil {
		return nil, err
	}
	return chains[0].ChainPEM, nil
}

func (j *job) advance(ctx context.Context, c *client, o acme.Order) error {
	switch o.Status {
	case acme.StatusProcessing:
		c.finalized = true
		return nil
	case acme.StatusReady:
		return j.finalize(ctx, c, o)
	}
	for _, location := range o.Authorizations { // those of an invalid order have the reason
		if err := j.authorize(ctx, c, location); err != nil {
			return err
		}
	}
	if o.Status == acme.StatusPending {
		return nil
	}
	return as(plan.SetbackRejected, plainly(*cmp.Or(o.Error, &acme.Problem{Type: o.Status, Detail: "the certificate order has ended"})))
}

func (j *job) openOrder(ctx context.Context, c *client) (o acme.Order, err error) {
	switch next := j.Have; {
	case next.Order.Account != c.account.Location || j.keys.Open(next.Order.Key, forHost(j.host)) == nil:
		next.Order = state.CertificateOrder{Account: c.account.Location}
		if _, next.Order.Key, err = j.newKey(forHost(j.host)); err == nil {
			err = j.record(ctx, next)
		}
	case next.Order.URL == "":
		o, err = c.findOrder(ctx, identifier(j.host))
	default:
		o, err = c.GetOrder(ctx, c.account, acme.Order{Location: next.Order.URL})
		isGone := c.status == http.StatusNotFound && !j.mayCatchUp(c) && !j.mustKeepOrder(c)
		if isGone || !o.Expires.IsZero() && o.Expires.Before(j.Now) {
			o, err = acme.Order{}, nil
			c.finalized, c.issued = false, false
		}
	}
	if err == nil && o.Location == "" {
		o, err = j.newOrder(ctx, c)
	}
	if err != nil {
		return o, err
	}
	next := j.Have
	next.Order.URL = o.Location
	return o, j.record(ctx, next)
}

func identifier(host string) acme.Identifier {
	return acme.Identifier{Type: "dns", Value: host}
}

func (j *job) newOrder(ctx context.Context, c *client) (acme.Order, error) {
	o := acme.Order{Identifiers: []acme.Identifier{identifier(j.host)}}
	directory, err := c.GetDirectory(ctx)
	if err != nil {
		return o, err
	}
	if leaf, err := leafOf(j.Have.Issued.Chain); err == nil && directory.RenewalInfo != "" && j.Have.Issued.Origin == c.Directory {
		o.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // without it the order is an ordinary one
	}
	made, err := c.NewOrder(ctx, c.account, o)
	if o.Replaces != "" && c.status >= http.StatusBadRequest && !c.busy() { // it was replaced already, or is another account's
		o.Replaces = ""
		return c.NewOrder(ctx, c.account, o)
	}
	return made, err
}

func (j *job) finalize(ctx context.Context, c *client, o acme.Order) error {
	key := openKey(j.keys, j.Have.Order.Key, forHost(j.host))
	if key == nil {
		return errInterrupted // the managers' key has changed since the step began
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{j.host}}, key)
	if err != nil {
		return err
	}
	_, err = c.FinalizeOrder(ctx, c.account, o, der)
	if c.firstMisses[o.Finalize].IsZero() { // an error may come from the polls that follow the request
		c.finalized = true
	}
	return err
}

// askWindow asks the CA when to renew (ARI). Without an answer the time stays as it is.
func (j *job) askWindow(ctx context.Context) error {
	c := newClient(j.Need.Origin, j.s.Cluster.Issuers.Settings.Roots)
	defer c.close()
	leaf, err := leafOf(j.Have.Issued.Chain)
	if err != nil {
		return err
	}
	info, err := c.GetRenewalInfo(ctx, leaf)
	if err != nil && !errors.Is(err, acme.ErrUnsupported) && ctx.Err() == nil {
		j.cfg.Log.Warn("cannot ask the CA when to renew a certificate", "host", j.host, "err", err)
	}
	return j.record(ctx, j.WithWindow(info.SuggestedWindow.Start, info.SuggestedWindow.End, *cmp.Or(info.RetryAfter, &time.Time{})))
}
