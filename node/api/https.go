package api

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// NewHTTPSClient returns a client for the HTTPS listener at address, such as https://n1:7443. It trusts the
// certificates in ca (PEM), or those of the operating system if ca is nil.
func NewHTTPSClient(address, token string, ca []byte) (*Client, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" || strings.TrimSuffix(address, "/") != "https://"+u.Host {
		return nil, &Error{Code: CodeUsage, Message: "the URL of a node must be https://HOST:PORT, with nothing else"} // the message omits the URL, which may contain a secret
	}
	if !strings.HasPrefix(token, APITokenPrefix) || strings.ContainsAny(token, " \t\r\n") {
		return nil, &Error{Code: CodeUsage, Message: "an API token is one word that begins with " + APITokenPrefix, Hint: "Create one: isonomia api-token create NAME"}
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != nil {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(ca) {
			return nil, &Error{Code: CodeUsage, Message: "the CA is not a certificate in PEM format", Hint: "isonomia ca prints the cluster's CA certificate."}
		}
	}
	c := NewClientOver("https://"+u.Host, nil)
	c.http = &http.Client{Transport: bearerTransport{host: u.Host, token: token, Transport: &http.Transport{ // uses HTTP/1.1, which exec sessions need
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: queryTimeout}).DialContext, TLSClientConfig: config,
		TLSHandshakeTimeout: queryTimeout, MaxIdleConnsPerHost: 8, IdleConnTimeout: 30 * time.Second}}}
	return c, nil
}

// bearerTransport adds an API token to each request and always sends it to one fixed host, so that a redirect cannot leak the token.
type bearerTransport struct {
	*http.Transport
	host, token string
}

func (b bearerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.URL.Scheme, req.URL.Host, req.Host = "https", b.host, b.host
	req.Header.Set("Authorization", "Bearer "+b.token)
	resp, err := b.Transport.RoundTrip(req)
	switch {
	case err == nil || req.Context().Err() != nil:
		return resp, err
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return nil, &Error{Code: CodeDenied, Message: fmt.Sprintf("https://%s cannot be trusted: %v", b.host, err),
			Hint: "Use a manager's host name as it appears in its certificate. Put the output of isonomia ca into the file $ISONOMIA_CA_FILE; the CA changes when a manager is removed."}
	}
	return nil, &Error{Code: CodeUnreachable, Message: fmt.Sprintf("https://%s does not answer: %v", b.host, err), Hint: "The node's agent must run with --https."}
}

// RoundTrip sends a request to the client's node, ignoring the request's host, and returns the response unchanged. It is meant for proxies.
func (c *Client) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.URL.Scheme, req.URL.Host, req.Host = "http", "isonomia", ""
	resp, err := c.http.Transport.RoundTrip(req)
	return resp, c.translate(req.Context(), err)
}

// NewClientWithTransport returns a client that sends its requests with transport. Errors use socket as the node's name.
func NewClientWithTransport(socket string, transport http.RoundTripper) *Client {
	c := NewClientOver(socket, nil)
	c.http = &http.Client{Transport: transport}
	return c
}
