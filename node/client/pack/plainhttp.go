package pack

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
)

const maxRedirects = 10

var errPlainHTTP = errors.New("the registry uses plain HTTP, so the login would not be encrypted")

// plainHTTPGuard refuses to send passwords and tokens unencrypted to other machines. It sits below the registry library's transport, so it also sees
// redirects, and POST requests to a token server, whose body has the secret.
type plainHTTPGuard struct{ http.RoundTripper }

func (g plainHTTPGuard) RoundTrip(req *http.Request) (*http.Response, error) {
	secret := req.Header.Get("Authorization") != "" || req.Method == http.MethodPost
	if secret && req.URL.Scheme != "https" && !isLoopbackRequest(req) {
		return nil, errPlainHTTP
	}
	return g.RoundTripper.RoundTrip(req)
}

// plainHTTPWatch notices whether a manifest has come without TLS, and whether a certificate was rejected.
type plainHTTPWatch struct {
	http.RoundTripper
	wasUsed   atomic.Bool
	untrusted atomic.Pointer[tls.CertificateVerificationError]
}

func (w *plainHTTPWatch) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Scheme != "https" && strings.Contains(req.URL.Path, "/manifests/") {
		w.wasUsed.Store(true)
	}
	resp, err := w.RoundTripper.RoundTrip(req)
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		w.untrusted.Store(untrusted)
	}
	return resp, err
}

// causeOf explains a failure to connect. After a rejected certificate, the library tries a private address with plain HTTP, which a server for TLS
// answers with a status that says nothing of the cause.
func (w *plainHTTPWatch) causeOf(err error) error {
	said, answered := errors.AsType[*transport.Error](err)
	if untrusted := w.untrusted.Load(); untrusted != nil && answered && said.StatusCode == http.StatusBadRequest {
		return fmt.Errorf("the registry is not trusted: %w", untrusted)
	}
	return err
}

// RememberInsecure records in the cache that this machine's user has allowed plain HTTP for a registry. If that fails, the user is asked again.
func RememberInsecure(cache, registry string) {
	if path := insecureMarkPath(cache, registry); cache != "" && os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		_ = os.WriteFile(path, nil, 0o600)
	}
}

// IsRememberedInsecure reports whether RememberInsecure was called for the registry.
func IsRememberedInsecure(cache, registry string) bool {
	_, err := os.Stat(insecureMarkPath(cache, registry))
	return cache != "" && err == nil
}

func insecureMarkPath(cache, registry string) string {
	return filepath.Join(cache, "insecure-registries", url.QueryEscape(registry))
}

func isLoopbackRequest(req *http.Request) bool {
	host := req.URL.Hostname()
	if !strings.HasSuffix(host, ".localhost") {
		return hostaddr.IsLoopback(host)
	}
	if proxy, _ := http.ProxyFromEnvironment(req); proxy != nil {
		return false
	}
	all, err := net.DefaultResolver.LookupIP(req.Context(), "ip", host)
	return err == nil && !slices.ContainsFunc(all, func(ip net.IP) bool { return !ip.IsLoopback() })
}

// checkRedirect stops a registry from redirecting a resumed download into the local network, as the library does for its own requests.
func checkRedirect(req *http.Request, via []*http.Request) error {
	host := req.URL.Hostname()
	ip := net.ParseIP(host)
	if len(via) > maxRedirects || host != via[0].URL.Hostname() && ip != nil && (ip.IsPrivate() || !ip.IsGlobalUnicast()) {
		return fmt.Errorf("the registry's redirect to %s is not followed", host)
	}
	return nil
}
