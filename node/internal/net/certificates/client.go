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

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
)

const (
	requestTimeout = 30 * time.Second
	maxAnswer      = 1 << 20 // bytes
	maxListed      = 200     // requests in search of a lost order
)

// client talks to the CA for one step. It keeps the last answer, because acmez hides Retry-After and lists of orders.
type client struct {
	acme.Client
	transport *http.Transport
	account   acme.Account

	status int
	header http.Header
	body   []byte

	firstMisses  map[string]time.Time // by URL: since when the CA has not found it
	missingSince time.Time            // that time for the last request; zero unless lag explains the answer
	finalized    bool                 // the CA may have begun to issue the certificate
	issued       bool                 // the CA has said that the order is valid
}

func newClient(directory, roots string) *client {
	c := &client{transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{}}}
	c.firstMisses = map[string]time.Time{}
	if roots != "" {
		c.transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		c.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(roots))
	}
	c.Directory, c.UserAgent, c.HTTPClient = directory, "isonomia", &http.Client{Transport: c, Timeout: requestTimeout}
	return c
}

func (c *client) close() { c.transport.CloseIdleConnections() }

// RoundTrip implements http.RoundTripper.
func (c *client) RoundTrip(req *http.Request) (*http.Response, error) {
	c.status, c.header, c.body = 0, nil, nil
	c.missingSince = time.Time{}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if c.body, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer)); err != nil {
		return nil, err
	}
	c.status, c.header, resp.Body = resp.StatusCode, resp.Header, io.NopCloser(bytes.NewReader(c.body))
	c.noteLag(req.URL.String())
	return resp, nil
}

// busy reports whether the last answer asks to come back later.
func (c *client) busy() bool {
	return c.status == http.StatusTooManyRequests || c.status == http.StatusServiceUnavailable
}

// explain gives the error of the last request its kind.
func (c *client) explain(err error) *setbackError {
	if e, explained := errors.AsType[*setbackError](err); explained {
		return &setbackError{kind: e.kind, err: err, until: e.until}
	}
	e := &setbackError{err: plainly(err)}
	switch after := c.header.Get("Retry-After"); {
	case c.busy():
		if seconds, err := strconv.ParseUint(after, 10, 32); err == nil {
			e.until = time.Now().Add(time.Duration(seconds) * time.Second)
		} else {
			e.until, _ = http.ParseTime(after)
		}
	case c.status >= http.StatusBadRequest && c.status < http.StatusInternalServerError:
		e.kind = plan.SetbackRejected
	}
	return e
}

// plainly strips what acmez wraps around the cause.
func plainly(err error) error {
	if p, ok := errors.AsType[acme.Problem](err); ok {
		said := fmt.Errorf("the CA says: %s (%s)", p.Detail, strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace))
		if p.Type == acme.ProblemTypeConnection { // a node passes its own firewall, so its check beforehand has not noticed
			return fmt.Errorf("%w; open port 80 at your provider, and on the nodes, as with: %s", said, health.OpenPortCommand(health.UsualFirewall, "80/tcp"))
		}
		return said
	}
	if e, ok := errors.AsType[*url.Error](err); ok && !errors.Is(err, errInterrupted) {
		return fmt.Errorf("the CA cannot be reached: %w", e)
	}
	return err
}

// findOrder returns the account's open order for an identifier; a zero one if the CA lists none. Let's Encrypt has no such
// list, but answers a repeated order with the first one.
func (c *client) findOrder(ctx context.Context, id acme.Identifier) (acme.Order, error) {
	account, err := c.GetAccount(ctx, c.account)
	if err != nil {
		return acme.Order{}, err
	}
	var orders []string
	nextPage := regexp.MustCompile(`<([^>]+)>;\s*rel="next"`)
	for page, n := account.Orders, 0; page != "" && n < maxListed; n++ {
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
	for _, location := range slices.Backward(orders[max(0, len(orders)-maxListed):]) {
		o, err := c.GetOrder(ctx, c.account, acme.Order{Location: location})
		if err == nil && (o.Status == acme.StatusPending || o.Status == acme.StatusReady) && slices.Equal(o.Identifiers, []acme.Identifier{id}) {
			return o, nil
		}
	}
	return acme.Order{}, ctx.Err()
}
