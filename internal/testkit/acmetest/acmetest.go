// Package acmetest runs pebble, the ACME server that Let's Encrypt makes for tests, with a name server of its own.
package acmetest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
)

// PathNewOrder is the URL path at which pebble accepts new certificate orders.
const PathNewOrder = "/order-plz"

const (
	loopback                   = "127.0.0.1"
	dialTimeout                = 3 * time.Second
	certificateLifetimeSeconds = 90 * 24 * 60 * 60
)

// Config describes a CA. Only Dial is required.
type Config struct {
	Host   string                   // the address to listen on; the default is loopback
	Inside func(func() error) error // runs a function in the network namespace of Host
	// Dial is how the CA connects to port 80 of the addresses given to SetHost, to validate HTTP challenges.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	EAB  map[string]string // external account binding keys, by id; if any are set, a new account needs one of them
	Zone []string          // further records of the name server, as in a zone file
}

// CA is a running pebble.
type CA struct {
	Directory     string         // URL of the ACME directory
	DirectoryRoot string         // the PEM root certificate for the TLS connection to Directory
	Resolver      string         // IP:PORT of the name server
	Roots         *x509.CertPool // root certificates for verifying the certificates that the CA issues
	// Records is a directory with a file for each name that has TXT records, one a line. The name ends with a dot.
	Records string

	cfg       Config
	store     *db.MemoryStore
	dnsFails  atomic.Bool
	findTexts atomic.Pointer[func(name string) []string]

	mu        sync.Mutex // guards the following fields
	hosts     map[string][]netip.Addr
	log       strings.Builder
	intercept func(http.ResponseWriter, *http.Request, http.Handler)
}

// Start runs a CA until the test ends.
func Start(t testing.TB, cfg Config) *CA {
	t.Helper()
	for name, value := range map[string]string{"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"} {
		failOnError(t, os.Setenv(name, value)) //nolint:usetesting // parallel tests all set the same values
	}
	if cfg.Inside == nil {
		cfg.Inside = func(f func() error) error { return f() }
	}
	cfg.Host = cmp.Or(cfg.Host, loopback)
	c := &CA{cfg: cfg, store: db.NewMemoryStore(), hosts: map[string][]netip.Addr{}, Roots: x509.NewCertPool()}
	for id, key := range cfg.EAB {
		failOnError(t, c.store.AddExternalAccountKeyByID(id, key))
	}
	visits, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.ParseIP(loopback)})
	failOnError(t, err)
	serveHTTPUntilTestEnds(t, visits, c.forwardChallenge)

	logger := log.New(logWriter{c}, "", 0)
	issuer := ca.New(logger, c.store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: certificateLifetimeSeconds}})
	c.Roots.AddCert(issuer.GetRootCert(0).Cert)
	validator := va.New(logger, int(netip.MustParseAddrPort(visits.Addr().String()).Port()), 0, false, c.serveDNS(t), c.store)
	front := wfe.New(logger, c.store, validator, issuer, []string{"pebble.test"}, false, len(cfg.EAB) > 0, 0, 0)
	c.serveACMEDirectory(t, front.Handler())
	return c
}

func (c *CA) serveACMEDirectory(t testing.TB, pebble http.Handler) {
	t.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	failOnError(t, err)
	template := &x509.Certificate{NotAfter: time.Now().AddDate(2, 0, 0), IPAddresses: []net.IP{net.ParseIP(c.cfg.Host)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	failOnError(t, err)
	var l net.Listener
	failOnError(t, c.cfg.Inside(func() (err error) {
		l, err = tls.Listen("tcp4", c.cfg.Host+":0", &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}})
		return err
	}))
	c.Directory = "https://" + l.Addr().String() + wfe.DirectoryPath
	c.DirectoryRoot = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	serveHTTPUntilTestEnds(t, l, func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		intercept := c.intercept
		c.mu.Unlock()
		if intercept == nil {
			pebble.ServeHTTP(w, r)
		} else {
			intercept(w, r, pebble)
		}
	})
}

// Intercept passes all later requests to f instead of the CA. Passing nil ends the interception.
func (c *CA) Intercept(f func(w http.ResponseWriter, r *http.Request, pebble http.Handler)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.intercept = f
}

// forwardChallenge passes pebble's HTTP challenge request to every address of the host. All reachable addresses must give the same answer.
func (c *CA) forwardChallenge(w http.ResponseWriter, r *http.Request) {
	host, _, _ := net.SplitHostPort(r.Host)
	answers := map[string]bool{}
	for _, address := range c.hostAddresses(host) {
		transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			return c.cfg.Dial(ctx, network, net.JoinHostPort(address.String(), "80"))
		}}
		out := r.Clone(r.Context())
		out.URL.Scheme, out.URL.Host, out.Host = "http", host, host
		if resp, err := transport.RoundTrip(out); err == nil {
			body, _ := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			answers[string(body)] = true
		}
	}
	for answer := range answers {
		_, _ = io.WriteString(w, answer)
	}
}

// SetRenewalWindow sets the renewal window (ACME ARI) that the CA suggests for the certificate with the given hexadecimal serial number.
func (c *CA) SetRenewalWindow(serial string, start, end time.Time) error {
	number, _ := new(big.Int).SetString(serial, 16)
	return c.store.SetARIResponse(number, fmt.Sprintf(`{"suggestedWindow": {"start": %q, "end": %q}}`, start.Format(time.RFC3339), end.Format(time.RFC3339)))
}

// Accounts returns how many ACME accounts were created.
func (c *CA) Accounts() int { return c.countLogLines("accounts in memory") }

// Orders returns how many certificate orders were placed.
func (c *CA) Orders() int { return c.countLogLines("Added order") }

// Replacements counts the orders that named the certificate which they replace.
func (c *CA) Replacements() int { return c.countLogLines("is a replacement of") }

func (c *CA) countLogLines(text string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Count(c.log.String(), text)
}

type logWriter struct{ ca *CA }

func (w logWriter) Write(line []byte) (int, error) {
	w.ca.mu.Lock()
	defer w.ca.mu.Unlock()
	return w.ca.log.Write(line)
}

func serveHTTPUntilTestEnds(t testing.TB, l net.Listener, handler http.HandlerFunc) {
	t.Helper()
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
}

func failOnError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
