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

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// SetCertificates replaces the certificates. The hosts of one that does not load keep their present one.
func (s *Server) SetCertificates(all []routing.Certificate) error {
	present, next := *s.certificates.Load(), map[string]*tls.Certificate{}
	var errs []error
	for _, c := range all {
		pair, err := tls.X509KeyPair([]byte(c.Chain), []byte(c.Key))
		if err != nil {
			errs = append(errs, fmt.Errorf("load the certificate of %s: %w", strings.Join(c.Hosts, ", "), err))
		}
		for _, host := range c.Hosts {
			if err == nil {
				next[host] = &pair
			} else if next[host] == nil {
				next[host] = present[host]
			}
		}
	}
	s.certificates.Store(&next)
	return errors.Join(errs...)
}

// SetChallenges replaces the answers to HTTP-01 challenges.
func (s *Server) SetChallenges(all []routing.Challenge) { s.challenges.Store(&all) }

// challengeAnswer returns "" unless path is that of an open challenge. A service may have challenges of its own.
func (s *Server) challengeAnswer(path string) string {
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
		GetCertificate: s.certificateFor, NextProtos: protocols, MinVersion: tls.VersionTLS12,
		CipherSuites: []uint16{ // of TLS 1.2: Go's default without CBC
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		},
	}
}

// certificateOf returns the certificate for a canonical name, or nil. When a name passes between a wildcard and a host of its own,
// it keeps the former certificate until the next is there.
func (s *Server) certificateOf(sites *sites, name string) *tls.Certificate {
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

// certificateFor returns nil and no error if there is none. The client then gets the alert "unrecognized name".
func (s *Server) certificateFor(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	sites, certificates, name := s.sites.Load(), *s.certificates.Load(), hello.ServerName
	if name == "" { // clients send no name for an IP address
		name = addrPort(hello.Conn.LocalAddr()).Addr().String()
	}
	if c := s.certificateOf(sites, canonicalHost(name)); c != nil {
		return c, nil
	}
	found, _ := sites.find(canonicalHost(name))
	peer := addrPort(hello.Conn.RemoteAddr()).Addr()
	if hello.ServerName == "" { // nor do many balancers
		for _, site := range sites.behindBalancers {
			if c := certificates[site.Hosts[0]]; c != nil && contains(site.TrustedProxies, peer) {
				return c, nil
			}
		}
	}
	for _, site := range sites.behindBalancers {
		if asked := site == found || hello.ServerName == ""; asked && site.TLS == state.TLSAuto && contains(site.TrustedProxies, peer) {
			return selfSigned()
		}
	}
	s.counters.refused(accesslog.NoCertificate)
	return nil, nil
}

// selfSigned stands in for a first certificate. A CDN may pass on the CA's challenge only by HTTPS.
var selfSigned = sync.OnceValues(func() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "no certificate yet"}, NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(10, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
})
