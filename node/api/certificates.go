package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Kinds of event about the certificates of the ingress.
const (
	EventCertificate       = "certificate"        // a host name has a new certificate
	EventCertificateFailed = "certificate-failed" // a certificate order, a DNS hook or a node has failed
)

// CertificateState is the overall status of a host name's certificate, such as valid or expired.
type CertificateState string

// Values of CertificateState.
const (
	CertificateValid   CertificateState = "valid"
	CertificatePending CertificateState = "pending" // no certificate has been issued yet
	CertificateFailing CertificateState = "failing" // the last renewal failed; an earlier certificate is still served
	CertificateExpired CertificateState = "expired"
	CertificateUnused  CertificateState = "unused" // no ingress uses the host name; the certificate is kept in case one does again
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
	Renewing  bool             `json:"renewing"`          // an attempt to get a certificate is due or in progress
	RenewAt   time.Time        `json:"renew_at,omitzero"` // time of the next renewal attempt
	Failure   string           `json:"failure,omitempty"` // why the last attempt to get a certificate failed
	DNS       string           `json:"dns,omitempty"`     // what seems wrong with the host's DNS records
	Hint      string           `json:"hint,omitempty"`    // a command that may fix the failure
	// Approved says that no ingress names the host, but that the application has approved it. Its certificate is renewed only at a visit.
	Approved bool `json:"approved,omitempty"`
}

// RenewRequest asks for a new certificate now.
type RenewRequest struct {
	Name string `json:"name"` // the host name
}

// LocalRoot is the root certificate of the local CA.
type LocalRoot struct {
	Certificate string `json:"certificate"` // PEM
}

// CertificateSettings says from which CA, and how, the cluster orders certificates.
type CertificateSettings struct {
	Directory string    `json:"directory"`    // URL of the ACME directory, or "local" for the cluster's own CA
	Default   bool      `json:"default"`      // the directory is the default, not an admin's choice
	CA        string    `json:"ca,omitempty"` // PEM root certificates that verify the connection to the directory
	Email     string    `json:"email,omitempty"`
	Resolver  string    `json:"resolver,omitempty"`
	EABKeyID  string    `json:"eab_key_id,omitempty"`
	Account   string    `json:"account,omitempty"` // URL of the ACME account
	Hooks     []DNSHook `json:"hooks"`
}

// CertificateSettingsRequest changes the settings whose fields are present. An empty string restores the default.
type CertificateSettingsRequest struct {
	// Directory is a URL, "letsencrypt", "letsencrypt-staging" or "local". Changing it resets CA and the EAB key.
	Directory  *string `json:"directory,omitempty"`
	CA         *string `json:"ca,omitempty"` // PEM
	Email      *string `json:"email,omitempty"`
	Resolver   *string `json:"resolver,omitempty"` // IP or IP:PORT
	EABKeyID   *string `json:"eab_key_id,omitempty"`
	EABKey     string  `json:"eab_key,omitempty"`     // base64url; required with EABKeyID
	NewAccount bool    `json:"new_account,omitempty"` // discard the ACME account, so that a new one is registered
	NewRoot    bool    `json:"new_root,omitempty"`    // replace the local CA and all certificates that it has signed
}

// DNSHook is a program, run on a manager, that writes DNS-01 challenge records and address records.
type DNSHook struct {
	Name    string        `json:"name"`
	Command []string      `json:"command"`
	User    string        `json:"user,omitempty"`    // default: nobody
	Env     []string      `json:"env,omitempty"`     // the environment variables that a model may set
	Systems []string      `json:"systems,omitempty"` // the systems that may use the hook; default: all
	Wait    time.Duration `json:"wait,omitempty"`    // how long to wait for a record to reach the name servers; default: 5 minutes
}

// Certificates lists the certificates of the systems that the caller may see.
func (c *Client) Certificates(ctx context.Context) ([]Certificate, error) {
	return call[[]Certificate](ctx, c, queryTimeout, http.MethodGet, "/v1/certificates", nil)
}

// RenewCertificate starts renewing a host's certificate. The attempt has ended when Certificate.Renewing is false again.
func (c *Client) RenewCertificate(ctx context.Context, host string) (Certificate, error) {
	return call[Certificate](ctx, c, changeTimeout, http.MethodPost, "/v1/certificates/renew", RenewRequest{Name: host})
}

// LocalRoot returns the root certificate of the cluster's local CA.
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

// SetDNSHook adds or replaces a program that writes DNS records.
func (c *Client) SetDNSHook(ctx context.Context, hook DNSHook) (CertificateSettings, error) {
	return call[CertificateSettings](ctx, c, changeTimeout, http.MethodPost, "/v1/certificates/hooks", hook)
}

// RemoveDNSHook removes a DNS hook program. It is refused while an ingress uses the hook.
func (c *Client) RemoveDNSHook(ctx context.Context, name string) (CertificateSettings, error) {
	return call[CertificateSettings](ctx, c, changeTimeout, http.MethodDelete, "/v1/certificates/hooks/"+url.PathEscape(name), nil)
}
