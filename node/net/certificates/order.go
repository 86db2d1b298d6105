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
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	orderTimeout      = maxHookWait + 15*time.Minute // without this timeout, the CA's Retry-After could make polling last for ever
	orderPollInterval = time.Second
)

// orderFromCA gets a certificate by ACME. It starts a new order, or continues the order recorded in State from its status at the CA.
func (j *hostCertificateJob) orderFromCA(ctx context.Context) (issued state.IssuedCertificate, err error) {
	if by, _ := j.Need.Ingress.Challenger(); !j.Need.ByHTTP() {
		if _, err := j.openTXTRecord(by, challengeRecordName(j.host)); err != nil {
			return issued, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	c := newACMEClient(j.Need.Origin, j.s.Cluster.Issuers.Settings.Roots)
	defer c.close()
	chain, err := j.fetchChainRetryingCALag(ctx, c)
	if p, _ := errors.AsType[acme.Problem](err); p.Type == acme.ProblemTypeAccountDoesNotExist {
		return issued, cmp.Or(j.forgetACMEAccount(ctx), simplifyACMEError(err))
	}
	if err != nil && j.mustKeepOrder(c) {
		return issued, markACMEOrderResumable(c.classifyError(err))
	}
	if err != nil {
		return issued, c.classifyError(err)
	}
	issued, err = j.validateAndEncryptKeyPair(chain, j.keys.Open(j.Have.Order.Key, hostKeyEncryptionPurpose(j.host)))
	return issued, withFailureKind(certs.SetbackRejected, err)
}

func (j *hostCertificateJob) fetchCertificateChain(ctx context.Context, c *acmeClient) ([]byte, error) {
	o, err := j.resumeOrCreateOrder(ctx, c)
	for last := ""; err == nil && o.Status != acme.StatusValid; {
		if o.Status == last {
			wait.For(ctx, orderPollInterval)
		}
		if last, err = o.Status, j.advanceACMEOrder(ctx, c, o); err == nil {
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

func (j *hostCertificateJob) advanceACMEOrder(ctx context.Context, c *acmeClient, o acme.Order) error {
	switch o.Status {
	case acme.StatusProcessing:
		c.finalized = true
		return nil
	case acme.StatusReady:
		return j.finalizeACMEOrder(ctx, c, o)
	}
	for _, location := range o.Authorizations { // this also runs for an invalid order, whose authorizations contain the reason for the failure
		if err := j.completeACMEChallenge(ctx, c, location); err != nil {
			return err
		}
	}
	if o.Status == acme.StatusPending {
		return nil
	}
	return withFailureKind(certs.SetbackRejected, simplifyACMEError(*cmp.Or(o.Error, &acme.Problem{Type: o.Status, Detail: "the certificate order has ended"})))
}

func (j *hostCertificateJob) resumeOrCreateOrder(ctx context.Context, c *acmeClient) (o acme.Order, err error) {
	switch next := j.Have; {
	case next.Order.Account != c.account.Location || j.keys.Open(next.Order.Key, hostKeyEncryptionPurpose(j.host)) == nil:
		next.Order = state.CertificateOrder{Account: c.account.Location}
		if _, next.Order.Key, err = j.newEncryptedPrivateKey(hostKeyEncryptionPurpose(j.host)); err == nil {
			err = j.commitCertificateRecord(ctx, next)
		}
	case next.Order.URL == "":
		o, err = c.findOrder(ctx, dnsIdentifier(j.host))
	default:
		o, err = c.GetOrder(ctx, c.account, acme.Order{Location: next.Order.URL})
		isGone := c.status == http.StatusNotFound && !j.shouldRetryForCALag(c) && !j.mustKeepOrder(c)
		if isGone || !o.Expires.IsZero() && o.Expires.Before(j.Now) {
			o, err = acme.Order{}, nil
			c.finalized, c.issued = false, false
		}
	}
	if err == nil && o.Location == "" {
		o, err = j.createACMEOrder(ctx, c)
	}
	if err != nil {
		return o, err
	}
	next := j.Have
	next.Order.URL = o.Location
	return o, j.commitCertificateRecord(ctx, next)
}

func dnsIdentifier(host string) acme.Identifier {
	return acme.Identifier{Type: "dns", Value: host}
}

func (j *hostCertificateJob) createACMEOrder(ctx context.Context, c *acmeClient) (acme.Order, error) {
	o := acme.Order{Identifiers: []acme.Identifier{dnsIdentifier(j.host)}}
	directory, err := c.GetDirectory(ctx)
	if err != nil {
		return o, err
	}
	if leaf, err := parseLeafCertificate(j.Have.Issued.Chain); err == nil && directory.RenewalInfo != "" && j.Have.Issued.Origin == c.Directory {
		o.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // on error, the order simply does not name the certificate that it replaces
	}
	made, err := c.NewOrder(ctx, c.account, o)
	if o.Replaces != "" && c.status >= http.StatusBadRequest && !c.isCABusy() { // the CA may refuse Replaces if the old certificate was replaced already, or belongs to another account
		o.Replaces = ""
		return c.NewOrder(ctx, c.account, o)
	}
	return made, err
}

func (j *hostCertificateJob) finalizeACMEOrder(ctx context.Context, c *acmeClient, o acme.Order) error {
	key := decryptPrivateKey(j.keys, j.Have.Order.Key, hostKeyEncryptionPurpose(j.host))
	if key == nil {
		return errStepInterrupted // the managers' encryption key has changed since the step began
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{j.host}}, key)
	if err != nil {
		return err
	}
	_, err = c.FinalizeOrder(ctx, c.account, o, der)
	if c.firstMisses[o.Finalize].IsZero() { // the order counts as finalized even if err is set, because the error may come from the later polling
		c.finalized = true
	}
	return err
}

// fetchRenewalWindow asks the CA when to renew (ACME Renewal Information). If the CA does not answer, the renewal time is unchanged.
func (j *hostCertificateJob) fetchRenewalWindow(ctx context.Context) error {
	c := newACMEClient(j.Need.Origin, j.s.Cluster.Issuers.Settings.Roots)
	defer c.close()
	leaf, err := parseLeafCertificate(j.Have.Issued.Chain)
	if err != nil {
		return err
	}
	info, err := c.GetRenewalInfo(ctx, leaf)
	if err != nil && !errors.Is(err, acme.ErrUnsupported) && ctx.Err() == nil {
		j.cfg.Log.Warn("cannot ask the CA when to renew a certificate", "host", j.host, "err", err)
	}
	return j.commitCertificateRecord(ctx, j.WithWindow(info.SuggestedWindow.Start, info.SuggestedWindow.End, *cmp.Or(info.RetryAfter, &time.Time{})))
}
