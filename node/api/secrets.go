package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Secret is a row of GET /v1/secrets?system=NAME. Its value is not in it.
type Secret struct {
	System   string          `json:"system"`
	Name     string          `json:"name"`
	Version  uint64          `json:"version"`
	Services []string        `json:"services"` // that are given it
	Nodes    []string        `json:"nodes"`    // that could read its present value, beside managers
	Versions []SecretVersion `json:"versions"` // the newest first

	Ingresses []string `json:"ingresses,omitempty"` // that use it, by their first hosts
}

// SecretVersion says who gave a secret a value.
type SecretVersion struct {
	Version uint64    `json:"version"`
	At      time.Time `json:"at"`
	By      string    `json:"by"`
	Kept    bool      `json:"kept"` // the value is still there
}

// SecretRequest is the body of POST /v1/secrets, and of POST /v1/secrets/reveal.
type SecretRequest struct {
	System  string `json:"system"`
	Name    string `json:"name"`
	Value   []byte `json:"value,omitempty"`
	Version uint64 `json:"version,omitempty"` // to reveal; 0: the newest
	By      string `json:"by,omitempty"`      // only nodes may say that, of their own callers
}

// SecretSet is the answer to POST /v1/secrets.
type SecretSet struct {
	System    string   `json:"system"`
	Name      string   `json:"name"`
	Version   uint64   `json:"version"`
	Unchanged bool     `json:"unchanged"` // it had that value
	Services  []string `json:"services"`  // that start anew with it
	Index     uint64   `json:"index"`
	Warning   string   `json:"warning,omitempty"` // about bytes of the value that an editor does not show
	// Copies are the other secrets that stand for the same variable of a Compose project, and have got the value too.
	Copies []string `json:"copies,omitempty"`

	Ingresses []string `json:"ingresses,omitempty"` // that use it, by their first hosts
}

// SecretValue is the answer to POST /v1/secrets/reveal.
type SecretValue struct {
	System  string `json:"system"`
	Name    string `json:"name"`
	Version uint64 `json:"version"`
	Value   []byte `json:"value"`
}

// RecoveryKey is the answer to POST /v1/recovery-key: the content of the key file. The cluster keeps no copy.
type RecoveryKey struct {
	Text  string `json:"text"`
	Index uint64 `json:"index"`
}

// NewRecoveryKey gives the cluster another recovery key.
func (c *Client) NewRecoveryKey(ctx context.Context) (RecoveryKey, error) {
	return call[RecoveryKey](ctx, c, changeTimeout, http.MethodPost, "/v1/recovery-key", struct{}{})
}

// ConfirmRecoveryRequest is the body of POST /v1/recovery-key/confirm.
type ConfirmRecoveryRequest struct {
	RecoveryKey string `json:"recovery_key"` // the text of its file
}

// RecoveryConfirmation is the answer to POST /v1/recovery-key/confirm.
type RecoveryConfirmation struct {
	PublicKey string `json:"public_key"`
	Index     uint64 `json:"index"`
}

// ConfirmRecoveryKey proves that the caller has the cluster's recovery key.
func (c *Client) ConfirmRecoveryKey(ctx context.Context, req ConfirmRecoveryRequest) (RecoveryConfirmation, error) {
	return call[RecoveryConfirmation](ctx, c, changeTimeout, http.MethodPost, "/v1/recovery-key/confirm", req)
}

// Secrets lists the secrets of a system, without their values.
func (c *Client) Secrets(ctx context.Context, system string) ([]Secret, error) {
	return call[[]Secret](ctx, c, queryTimeout, http.MethodGet, "/v1/secrets?"+url.Values{"system": {system}}.Encode(), nil)
}

// SetSecret gives a secret a value.
func (c *Client) SetSecret(ctx context.Context, req SecretRequest) (SecretSet, error) {
	return call[SecretSet](ctx, c, changeTimeout, http.MethodPost, "/v1/secrets", req)
}

// SecretsRequest is the body of POST /v1/secrets/import.
type SecretsRequest struct {
	System string            `json:"system"`
	Values map[string][]byte `json:"values"`       // by name
	By     string            `json:"by,omitempty"` // only nodes may say that, of their own callers
}

// SetSecrets sets several secrets in one step, so that no service starts with only some of them.
func (c *Client) SetSecrets(ctx context.Context, req SecretsRequest) ([]SecretSet, error) {
	return call[[]SecretSet](ctx, c, changeTimeout, http.MethodPost, "/v1/secrets/import", req)
}

// RevealSecret returns a value.
func (c *Client) RevealSecret(ctx context.Context, req SecretRequest) (SecretValue, error) {
	return call[SecretValue](ctx, c, queryTimeout, http.MethodPost, "/v1/secrets/reveal", req)
}

// RemoveSecret deletes a secret that no service uses.
func (c *Client) RemoveSecret(ctx context.Context, system, name string) error {
	_, err := call[struct{}](ctx, c, changeTimeout, http.MethodDelete, "/v1/secrets/"+url.PathEscape(name)+"?"+url.Values{"system": {system}}.Encode(), nil)
	return err
}
