package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Kinds of event about the certificates of the ingress.
const (
	EventCertificate       = "certificate"        // a host has a new one
	EventCertificateFailed = "certificate-failed" // an attempt, a hook or a node has failed
)

// CertificateState sums up a Certificate.
type CertificateState string

// Values of CertificateState.
const (
	CertificateValid   CertificateState = "valid"
	CertificatePending CertificateState = "pending" // there is none yet
	CertificateFailing CertificateState = "failing" // the last attempt has failed; an earlier certificate is still served
	CertificateExpired CertificateState = "expired"
	CertificateUnused  CertificateState = "unused" // kept in case the host comes back
)

// Certificate describes the certificate of one host of the ingress.
type Certificate struct {
	Host      string           `json:"host"`
	System    string           `json:"system"`
	State     CertificateState `json:"state"`
	Source    string           `json:"source"` // acme, local or secret
	Issuer    string           `json:"issuer,omitempty"`
	Serial    string           `json:"serial,omitempty"` // hexadecimal
	NotBefore time.Time        `json:"not_before,omitzero"`
	NotAfter  time.Time        `json:"not_after,omitzero"`
	Renewing  bool             `json:"renewing"`          // an attempt is due or under way
	RenewAt   time.Time        `json:"renew_at,omitzero"` // the time of the next attempt
	Failure   string           `json:"failure,omitempty"` // why the last attempt has failed
	DNS       string           `json:"dns,omitempty"`     // what seems wrong with the host's DNS records
	Hint      string           `json:"hint,omitempty"`    // a command
}

// RenewRequest asks for a new certificate now.
type RenewRequest struct {
	Name string `json:"name"` // the host
}

// LocalRoot is the root certificate of the local CA.
type LocalRoot struct {
	Certificate string `json:"certificate"` // PEM
}

// CertificateSettings say where certificates are ordered.
type CertificateSettings struct {
	Directory string    `json:"directory"`    // a URL, or "local"
	Default   bool      `json:"default"`      // nobody has chosen the directory
	CA        string    `json:"ca,omitempty"` // PEM: the roots for the connection to the directory
	Email     string    `json:"email,omitempty"`
	Resolver  string    `json:"resolver,omitempty"`
	EABKeyID  string    `json:"eab_key_id,omitempty"`
	Account   string    `json:"account,omitempty"` // URL
	Hooks     []DNSHook `json:"hooks"`
}

// CertificateSettingsRequest changes the settings that it has. An empty string restores the default.
type CertificateSettingsRequest struct {
	// Directory is a URL, "letsencrypt", "letsencrypt-staging" or "local". Another directory resets CA and the EAB key.
	Directory  *string `json:"directory,omitempty"`
	CA         *string `json:"ca,omitempty"` // PEM
	Email      *string `json:"email,omitempty"`
	Resolver   *string `json:"resolver,omitempty"` // IP or IP:PORT
	EABKeyID   *string `json:"eab_key_id,omitempty"`
	EABKey     string  `json:"eab_key,omitempty"`     // base64url; it goes with EABKeyID
	NewAccount bool    `json:"new_account,omitempty"` // forget the ACME account
	NewRoot    bool    `json:"new_root,omitempty"`    // replace the local CA, and all that it has signed
}

// DNSHook is a program on the managers that writes DNS records: those of DNS-01, and addresses.
type DNSHook struct {
	Name    string        `json:"name"`
	Command []string      `json:"command"`
	User    string        `json:"user,omitempty"`    // default: nobody
	Env     []string      `json:"env,omitempty"`     // the variables that a model may set
	Systems []string      `json:"systems,omitempty"` // that may use it; default: all
	Wait    time.Duration `json:"wait,omitempty"`    // for a record to reach the name servers; default: 5 minutes
}

// Certificates lists the certificates of the systems that the caller may see.
func (c *Client) Certificates(ctx context.Context) ([]Certificate, error) {
	return call[[]Certificate](ctx, c, queryTimeout, http.MethodGet, "/v1/certificates", nil)
}

// RenewCertificate starts an attempt. That has ended when the certificate is no longer Renewing.
func (c *Client) RenewCertificate(ctx context.Context, host string) (Certificate, error) {
	return call[Certificate](ctx, c, changeTimeout, http.MethodPost, "/v1/certificates/renew", RenewRequest{Name: host})
}

// LocalRoot returns the root of the local CA.
func (c *Client) LocalRoot(ctx context.Context) (LocalRoot, error) {
	return call[LocalRoot](ctx, c, queryTimeout, http.MethodGet, "/v1/certificates/root", nil)
}

// CertificateSettings returns where certificates are ordered.
func (c *Client) CertificateSettings(ctx context.Context) (CertificateSettings, error) {
	return call[CertificateSettings](ctx, c, queryTimeout, http.MethodGet, "/v1/certificates/settings", nil)
}

// SetCertificateSettings changes where certificates are ordered.
func (c *Client) SetCertificateSettings(ctx context.Context, req CertificateSettingsRequest) (CertificateSettings, error) {
	return call[CertificateSettings](ctx, c, changeTimeout, http.MethodPost, "/v1/certificates/settings", req)
}

// SetDNSHook adds or replaces a hook.
func (c *Client) SetDNSHook(ctx context.Context, hook DNSHook) (CertificateSettings, error) {
	return call[CertificateSettings](ctx, c, changeTimeout, http.MethodPost, "/v1/certificates/hooks", hook)
}

// RemoveDNSHook removes a hook that no ingress uses.
func (c *Client) RemoveDNSHook(ctx context.Context, name string) (CertificateSettings, error) {
	return call[CertificateSettings](ctx, c, changeTimeout, http.MethodDelete, "/v1/certificates/hooks/"+url.PathEscape(name), nil)
}
