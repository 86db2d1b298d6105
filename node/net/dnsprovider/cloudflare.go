package dnsprovider

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/libdns/cloudflare"
	"github.com/libdns/libdns"
)

const (
	maxResponseBytes = 1 << 20 // size limit in bytes for a response from the Cloudflare API
	maxRetryAfter    = 10 * time.Minute
)

var errNoZone = errors.New("no such zone")

// cloudflareBackend wraps libdns's Cloudflare provider and intercepts its HTTP requests, because that provider lists whole zones, ignores
// Cloudflare's proxy setting ("orange cloud") and rate limits, and assumes that each response is complete.
type cloudflareBackend struct {
	cloudflare.Provider
	client     http.Client
	secretName string // name of the secret that holds the API token, for error messages
	name, zone string
	proxied    bool // the existing records use Cloudflare's proxy, so new records must use it too

	// The records that the last lookup listed, and the API URL that it used.
	listed     []cloudflareRecord
	recordsURL string
}

func newCloudflare(transport http.RoundTripper, secret, token, name string) (*cloudflareBackend, error) {
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, fmt.Errorf("secret %s is not a Cloudflare API token: set it to the token alone", secret)
	}
	c := &cloudflareBackend{secretName: secret, name: name, client: http.Client{Transport: transport, Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
	c.APIToken, c.HTTPClient = token, c
	return c, nil
}

func (c *cloudflareBackend) lookUp(ctx context.Context) (zone string, records []libdns.RR, err error) {
	zones := candidateZones(c.name)
	if c.zone != "" {
		zones = []string{c.zone}
	}
	for _, zone = range zones {
		found, err := c.GetRecords(ctx, zone)
		if errors.Is(err, errNoZone) {
			continue
		}
		for _, record := range found {
			if r := record.RR(); strings.EqualFold(libdns.AbsoluteName(r.Name, zone), c.name) {
				if records = append(records, r); c.proxied {
					records[len(records)-1].TTL = 0
				}
			}
		}
		if err == nil {
			c.zone = zone
		}
		return zone, records, err
	}
	return "", nil, fmt.Errorf("the token in secret %s cannot read any Cloudflare zone that contains %s", c.secretName, c.name)
}

type cloudflareResponse struct {
	Result json.RawMessage `json:"result"`
	Info   struct {
		PerPage int `json:"per_page"`
	} `json:"result_info"`
	Errors []cloudflareError `json:"errors"`
}

type cloudflareError struct {
	Code    int               `json:"code"`
	Message string            `json:"message"`
	Causes  []cloudflareError `json:"error_chain"`
}

func describeCloudflareErrors(all []cloudflareError) (text string) {
	for _, e := range all {
		text += fmt.Sprintf(": %s (%d)%s", e.Message, e.Code, describeCloudflareErrors(e.Causes))
	}
	return text
}

// Do implements cloudflare.HTTPClient.
func (c *cloudflareBackend) Do(req *http.Request) (*http.Response, error) {
	query := req.URL.Query()
	listsZone := req.Method == http.MethodGet && strings.HasSuffix(req.URL.Path, "/dns_records") && !query.Has("name")
	if listsZone {
		query.Set("name", c.name)
		req.URL.RawQuery = query.Encode()
	}
	if req.Method == http.MethodPost && c.proxied {
		if err := enableCloudflareProxy(req); err != nil {
			return nil, err
		}
	}
	resp, answer, err := c.send(req)
	if err != nil {
		return nil, err
	}
	var listed []cloudflareRecord
	isList := json.Unmarshal(answer.Result, &listed) == nil && listed != nil
	switch {
	case req.Method == http.MethodGet && (!isList || listsZone && answer.Info.PerPage <= 0):
		return nil, errors.New("the answer of Cloudflare is incomplete")
	case strings.HasSuffix(req.URL.Path, "/zones") && len(listed) == 0:
		return nil, errNoZone
	case listsZone && len(listed) > 0:
		c.listed = listed
		c.recordsURL, _, _ = strings.Cut(req.URL.String(), "?")
		c.proxied = false
		for _, record := range listed {
			c.proxied = c.proxied || record.Proxied
		}
	}
	return resp, nil
}

// send makes an API request, and returns an error unless Cloudflare reports success. The response body is buffered in memory.
func (c *cloudflareBackend) send(req *http.Request) (resp *http.Response, answer cloudflareResponse, err error) {
	var body []byte
	if resp, err = c.client.Do(req); err == nil {
		body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
		err = errors.Join(err, resp.Body.Close())
		resp.Body = io.NopCloser(bytes.NewReader(body))
	}
	if err != nil {
		return nil, answer, fmt.Errorf("the request to the Cloudflare API failed: %w", unwrapNetError(err))
	}
	if json.Unmarshal(body, &answer) == nil && resp.StatusCode == http.StatusOK && len(answer.Errors) == 0 {
		return resp, answer, nil
	}
	failure := &Error{text: "Cloudflare answers " + strconv.Itoa(resp.StatusCode) + describeCloudflareErrors(answer.Errors)}
	malformedToken := resp.StatusCode == http.StatusBadRequest && strings.HasSuffix(req.URL.Path, "/zones")
	switch {
	case resp.StatusCode == http.StatusUnauthorized, resp.StatusCode == http.StatusForbidden, malformedToken:
		failure.text += fmt.Sprintf(". Secret %s must be a token that may read the zone and edit its DNS", c.secretName)
	case resp.StatusCode == http.StatusTooManyRequests:
		seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16) // without a valid header, the caller's normal back-off applies
		failure.RetryAt = time.Now().Add(min(time.Duration(seconds)*time.Second, maxRetryAfter))
	}
	return nil, answer, failure
}

func enableCloudflareProxy(req *http.Request) error {
	var record map[string]any
	if err := json.NewDecoder(req.Body).Decode(&record); err != nil {
		return err
	}
	record["proxied"] = record["type"] != typeTXT
	body, err := json.Marshal(record)
	req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	return err
}
