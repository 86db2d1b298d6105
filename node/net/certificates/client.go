package certificates

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/health"
)

const (
	requestTimeout   = 30 * time.Second
	maxResponseBytes = 1 << 20 // size limit in bytes for a response from the CA
	maxOrderLookups  = 200     // limits the pages and orders that findOrder requests
)

// acmeClient talks to the CA during one step. It keeps the last response, because the acmez library hides Retry-After and order lists.
type acmeClient struct {
	acme.Client
	transport *http.Transport
	account   acme.Account

	status int
	header http.Header
	body   []byte

	firstMisses  map[string]time.Time // by URL: when the CA first answered "not found" or "order not ready"
	missingSince time.Time            // firstMisses of the last request's URL; zero unless the CA's replication lag may explain the response
	finalized    bool                 // the CA may have begun to issue the certificate
	issued       bool                 // the CA has said that the order is valid
}

func newACMEClient(directory, roots string) *acmeClient {
	c := &acmeClient{transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{}}}
	c.firstMisses = map[string]time.Time{}
	if roots != "" {
		c.transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		c.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(roots))
	}
	c.Directory, c.UserAgent, c.HTTPClient = directory, "isonomia", &http.Client{Transport: c, Timeout: requestTimeout}
	return c
}

func (c *acmeClient) close() { c.transport.CloseIdleConnections() }

// RoundTrip implements http.RoundTripper.
func (c *acmeClient) RoundTrip(req *http.Request) (*http.Response, error) {
	c.status, c.header, c.body = 0, nil, nil
	c.missingSince = time.Time{}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if c.body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes)); err != nil {
		return nil, err
	}
	c.status, c.header, resp.Body = resp.StatusCode, resp.Header, io.NopCloser(bytes.NewReader(c.body))
	c.recordPossibleCALag(req.URL.String())
	return resp, nil
}

func (c *acmeClient) isCABusy() bool {
	return c.status == http.StatusTooManyRequests || c.status == http.StatusServiceUnavailable
}

// classifyError decides what kind of failure the last request's error is, and when a retry is allowed.
func (c *acmeClient) classifyError(err error) *attemptError {
	if e, explained := errors.AsType[*attemptError](err); explained {
		return &attemptError{kind: e.kind, err: err, until: e.until}
	}
	e := &attemptError{err: simplifyACMEError(err)}
	switch after := c.header.Get("Retry-After"); {
	case c.isCABusy():
		if seconds, err := strconv.ParseUint(after, 10, 32); err == nil {
			e.until = time.Now().Add(time.Duration(seconds) * time.Second)
		} else {
			e.until, _ = http.ParseTime(after)
		}
	case c.status >= http.StatusBadRequest && c.status < http.StatusInternalServerError:
		e.kind = certs.SetbackRejected
	}
	return e
}

func simplifyACMEError(err error) error {
	if p, ok := errors.AsType[acme.Problem](err); ok {
		said := fmt.Errorf("the CA says: %s (%s)", p.Detail, strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace))
		if p.Type == acme.ProblemTypeConnection { // the earlier DNS check can miss a blocked port 80, because a node's firewall does not block the node itself
			return fmt.Errorf("%w; open port 80 at your provider, and on the nodes, as with: %s", said, health.OpenPortCommand(health.UsualFirewall, "80/tcp"))
		}
		return said
	}
	if e, ok := errors.AsType[*url.Error](err); ok && !errors.Is(err, errStepInterrupted) {
		return fmt.Errorf("the CA cannot be reached: %w", e)
	}
	return err
}

// findOrder returns the account's open order for an identifier, or a zero Order if the CA lists none. Let's Encrypt does not list orders, but answers
// a duplicate order with the existing one.
func (c *acmeClient) findOrder(ctx context.Context, id acme.Identifier) (acme.Order, error) {
	account, err := c.GetAccount(ctx, c.account)
	if err != nil {
		return acme.Order{}, err
	}
	var orders []string
	nextPage := regexp.MustCompile(`<([^>]+)>;\s*rel="next"`)
	for page, n := account.Orders, 0; page != "" && n < maxOrderLookups; n++ {
		var list struct {
			Orders []string `json:"orders"`
		}
		if _, err := c.GetOrder(ctx, c.account, acme.Order{Location: page}); err != nil || json.Unmarshal(c.body, &list) != nil {
			break
		}
		orders, page = append(orders, list.Orders...), ""
		if link := nextPage.FindStringSubmatch(strings.Join(c.header.Values("Link"), ",")); link != nil {
			page = link[1]
		}
	}
	for _, location := range slices.Backward(orders[max(0, len(orders)-maxOrderLookups):]) {
		o, err := c.GetOrder(ctx, c.account, acme.Order{Location: location})
		if err == nil && (o.Status == acme.StatusPending || o.Status == acme.StatusReady) && slices.Equal(o.Identifiers, []acme.Identifier{id}) {
			return o, nil
		}
	}
	return acme.Order{}, ctx.Err()
}
