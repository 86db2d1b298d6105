package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// APITokenPrefix begins the secret of each API token, so that scanners for leaked secrets can find it.
const APITokenPrefix = "isonomia_api_" //nolint:gosec // not a secret

// AccessToken is a row of GET /v1/api-tokens. DELETE /v1/api-tokens/{name} revokes it.
type AccessToken struct {
	Name    string    `json:"name"`
	Role    string    `json:"role"`              // admin|deployer|reader|metrics
	Systems []string  `json:"systems,omitempty"` // the systems that the token may access; absent means all
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	By      string    `json:"by"`
	Owner   string    `json:"owner,omitempty"` // the person whose revoked access also revokes this token
	Token   string    `json:"token,omitempty"` // the secret; only in the answer that creates it
	// CopiesOf are further systems, of which only anonymised copies may be made.
	CopiesOf []string `json:"copies_of,omitempty"`
}

// AccessTokenRequest is the body of POST /v1/api-tokens.
type AccessTokenRequest struct {
	Name    string        `json:"name"`
	Role    string        `json:"role,omitempty"`    // default reader
	Systems []string      `json:"systems,omitempty"` // default: the systems that the caller may access
	TTL     time.Duration `json:"ttl,omitempty"`     // nanoseconds; default 90 days, or until the caller's token expires
	// CopiesOf are further systems, of which only anonymised copies may be made.
	CopiesOf []string `json:"copies_of,omitempty"`
}

// Authorities is the answer of GET /v1/ca: the certificates (PEM) of the CAs that sign for HTTPS listeners.
type Authorities struct {
	Managers string `json:"managers"`
	Workers  string `json:"workers"` // the workers' CA; trust it only for scraping metrics
}

// APITokens lists the API tokens that the caller may revoke, without their secrets.
func (c *Client) APITokens(ctx context.Context) ([]AccessToken, error) {
	return call[[]AccessToken](ctx, c, queryTimeout, http.MethodGet, "/v1/api-tokens", nil)
}

// CreateAPIToken makes an API token with at most the caller's rights.
func (c *Client) CreateAPIToken(ctx context.Context, req AccessTokenRequest) (AccessToken, error) {
	return call[AccessToken](ctx, c, changeTimeout, http.MethodPost, "/v1/api-tokens", req)
}

// RevokeAPIToken revokes an API token, and all tokens that were created with it.
func (c *Client) RevokeAPIToken(ctx context.Context, name string) error {
	_, err := c.RevokeAPITokenAndList(ctx, name)
	return err
}

// RevokeAPITokenAndList is like RevokeAPIToken, and also returns the tokens that have ended.
func (c *Client) RevokeAPITokenAndList(ctx context.Context, name string) (Revocation, error) {
	return call[Revocation](ctx, c, changeTimeout, http.MethodDelete, "/v1/api-tokens/"+url.PathEscape(name), nil)
}

// Authorities returns the CAs of the HTTPS listeners.
func (c *Client) Authorities(ctx context.Context) (Authorities, error) {
	return call[Authorities](ctx, c, queryTimeout, http.MethodGet, "/v1/ca", nil)
}
