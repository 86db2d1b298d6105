package ingress

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

type pemKeyPair struct{ chain, key string }

// SetCertificates replaces the TLS certificates. If one fails to parse, its hosts keep their current certificate.
func (s *Server) SetCertificates(all []routing.Certificate) error {
	s.parsing.Lock()
	defer s.parsing.Unlock()
	present, next := *s.certificates.Load(), map[string]*tls.Certificate{}
	parsed := map[pemKeyPair]*tls.Certificate{}
	var errs []error
	for _, c := range all {
		text := pemKeyPair{c.Chain, c.Key}
		if parsed[text] = s.parsed[text]; parsed[text] == nil { // each order sends all certificates again, and there may be thousands
			if pair, err := tls.X509KeyPair([]byte(c.Chain), []byte(c.Key)); err == nil {
				parsed[text] = &pair
			} else {
				errs = append(errs, fmt.Errorf("load the certificate of %s: %w", strings.Join(c.Hosts, ", "), err))
			}
		}
		for _, host := range c.Hosts {
			next[host] = cmp.Or(parsed[text], next[host], present[host])
		}
	}
	s.parsed = parsed
	s.certificates.Store(&next)
	return errors.Join(errs...)
}

// SetChallenges replaces the responses to ACME HTTP-01 challenges.
func (s *Server) SetChallenges(all []routing.Challenge) { s.challenges.Store(&all) }

// acmeChallengeResponse returns the response to the ACME challenge at path. It returns "" for unknown tokens, which may be a service's own challenges.
func (s *Server) acmeChallengeResponse(path string) string {
	if token, ok := strings.CutPrefix(path, routing.ChallengePath); ok {
		for _, c := range *s.challenges.Load() {
			if c.Token == token {
				return c.Answer
			}
		}
	}
	return ""
}

func (s *Server) tlsConfig(protocols ...string) *tls.Config {
	return &tls.Config{
		GetCertificate: s.certificateForHello, NextProtos: protocols, MinVersion: tls.VersionTLS12,
		CipherSuites: []uint16{ // for TLS 1.2: Go's default suites without the CBC ones
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		},
	}
}

// findCertificate returns the certificate for a canonical host name, or nil. When a name moves between a wildcard host and an exact host, the old
// certificate is used until the new one exists.
func (s *Server) findCertificate(sites *siteIndex, name string) *tls.Certificate {
	certificates := *s.certificates.Load()
	found, host := sites.find(name)
	if found == nil {
		return nil
	}
	c := cmp.Or(certificates[host], certificates[name])
	if wildcard := sites.byHost[state.Wildcard(host)]; c == nil && wildcard != nil && wildcard.System == found.System {
		return certificates[state.Wildcard(host)]
	}
	return c
}

// certificateForHello returns nil and no error if there is no certificate. The client then gets the TLS alert "unrecognized name".
func (s *Server) certificateForHello(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	sites, certificates, name := s.sites.Load(), *s.certificates.Load(), hello.ServerName
	if name == "" { // clients send no server name when they connect to an IP address
		name = normalizedAddrPort(hello.Conn.LocalAddr()).Addr().String()
	}
	if c := s.findCertificate(sites, canonicalHost(name)); c != nil {
		return c, nil
	}
	found, _ := sites.find(canonicalHost(name))
	if found == nil {
		found = s.approvedSiteForHello(hello, sites)
		if c := s.approvedCertificate(canonicalHost(name)); found != nil && c != nil {
			return c, nil
		}
	}
	peer := normalizedAddrPort(hello.Conn.RemoteAddr()).Addr()
	if hello.ServerName == "" { // many load balancers send no server name either
		for _, site := range sites.behindBalancers {
			if c := certificates[site.Hosts[0]]; c != nil && prefixesContain(site.TrustedProxies, peer) {
				return c, nil
			}
		}
	}
	for _, site := range sites.behindBalancers {
		if asked := site == found || hello.ServerName == ""; asked && site.TLS == state.TLSAuto && prefixesContain(site.TrustedProxies, peer) {
			return selfSignedCertificate()
		}
	}
	s.counters.countRefusal(accesslog.NoCertificate)
	return nil, nil
}

// selfSignedCertificate is served to a trusted CDN until a real certificate exists, because the CDN may pass the CA's challenge only by HTTPS.
var selfSignedCertificate = sync.OnceValues(func() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "no certificate yet"}, NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(10, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
})
