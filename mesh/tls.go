package mesh

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// Every tls.Config here sets InsecureSkipVerify or RequireAnyClientCert, because the standard check knows neither
// pinned keys nor removed nodes. VerifyConnection replaces it. That runs in every handshake, and session resumption is
// off, so the check cannot be skipped.

// peerKey returns the public key that the peer authenticated with.
func peerKey(chain []*x509.Certificate) (ed25519.PublicKey, error) {
	if len(chain) == 0 {
		return nil, fmt.Errorf("%w: no certificate", ErrUnauthorized)
	}
	pub, ok := chain[0].PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, fmt.Errorf("%w: not an Ed25519 key", ErrUnauthorized)
	}
	return pub, nil
}

// judge returns nil if the peer is a member. want is the id that must answer; "" accepts any member.
func (m *Mesh) judge(cs tls.ConnectionState, want string) error {
	pub, err := peerKey(cs.PeerCertificates)
	if err != nil {
		return err
	}
	id := NodeID(pub)
	if id == m.id.ID {
		return ErrSelf
	}
	if want != "" && id != want {
		return fmt.Errorf("%w: wanted %q, found %q", ErrImpostor, want, id)
	}
	if m.cfg.Trust == nil {
		return fmt.Errorf("%w: %q: nobody is", ErrUnauthorized, id)
	}
	if err := m.cfg.Trust(pub, cs.PeerCertificates); err != nil {
		return fmt.Errorf("%w: %q: %w", ErrUnauthorized, id, err)
	}
	return nil
}

// verdict carries the error of VerifyConnection past the TLS layer, which would
// keep only its text.
type verdict struct{ err atomic.Pointer[error] }

func (v *verdict) note(err error) error {
	if err != nil {
		v.err.Store(&err)
	}
	return err
}

// or returns what was noted, else err.
func (v *verdict) or(err error) error {
	if p := v.err.Load(); p != nil {
		return *p
	}
	return err
}

func (m *Mesh) clientTLS(want string, c class, v *verdict) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{c.alpn()},
		ServerName:           "node.isonomia", // sent in clear text, so it identifies no node
		InsecureSkipVerify:   true,            // judge decides
		VerifyConnection:     func(cs tls.ConnectionState) error { return v.note(m.judge(cs, want)) },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return m.certs.get() },
	}
}

// serverTLS returns the server's TLS configuration. It offers the ALPNs for joins, people and copies only to a client
// that asks for no other.
func (m *Mesh) serverTLS() *tls.Config {
	members := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{alpnControl, alpnBulk, alpnSession},
		SessionTicketsDisabled: true,
		ClientAuth:             tls.RequireAnyClientCert, // judge decides
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return m.certs.get() },
		VerifyConnection: func(cs tls.ConnectionState) error {
			err := m.judge(cs, "")
			if err != nil {
				m.log.Debug("refused the TLS handshake of an incoming connection", "error", err)
			}
			return err
		},
	}
	join := members.Clone()
	join.NextProtos = []string{alpnJoin}
	join.VerifyConnection = func(cs tls.ConnectionState) error { _, err := peerKey(cs.PeerCertificates); return err }
	passage := join.Clone() // serveUserTunnel checks the key, so that its refusal differs from that of an earlier release
	passage.NextProtos = []string{alpnPassage}
	self := members.Clone()
	self.NextProtos, self.VerifyConnection = []string{alpnSelf}, m.isSelf
	people := m.personTLS(members)
	base := members.Clone()
	base.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if m.cfg.Join != nil && slices.Equal(hello.SupportedProtos, join.NextProtos) {
			return join, nil
		}
		if slices.Equal(hello.SupportedProtos, self.NextProtos) {
			return self, nil
		}
		if m.cfg.Person != nil && slices.Equal(hello.SupportedProtos, people.NextProtos) {
			return people, nil
		}
		if m.cfg.Carry != nil && slices.Equal(hello.SupportedProtos, passage.NextProtos) {
			return passage, nil
		}
		return members, nil
	}
	return base
}

// certificates converts the result of Config.Cert to a tls.Certificate, and caches it until the chain changes.
type certificates struct {
	id   *Identity
	cert func() ([][]byte, error) // nil: self-signed
	last atomic.Pointer[tls.Certificate]
}

func (c *certificates) get() (*tls.Certificate, error) {
	chain, err := c.chain()
	if err != nil {
		return nil, fmt.Errorf("get own certificate: %w", err)
	}
	if last := c.last.Load(); last != nil && slices.EqualFunc(last.Certificate, chain, slices.Equal[[]byte]) {
		return last, nil
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return nil, fmt.Errorf("parse own certificate: %w", err)
	}
	if !c.id.Public().Equal(leaf.PublicKey) {
		return nil, errors.New("this node's TLS certificate does not match the node's private key")
	}
	cert := &tls.Certificate{Certificate: chain, PrivateKey: c.id.Key, Leaf: leaf}
	c.last.Store(cert)
	return cert, nil
}

// chain returns the current certificate chain. Without one it returns a self-signed certificate, which peers accept if
// they have pinned this node's key.
func (c *certificates) chain() ([][]byte, error) {
	if c.cert != nil {
		chain, err := c.cert()
		if err != nil || len(chain) > 0 {
			return chain, err
		}
	}
	if last := c.last.Load(); last != nil && len(last.Certificate) == 1 && time.Until(last.Leaf.NotAfter) > 0 {
		return last.Certificate, nil
	}
	der, err := selfSigned(c.id, time.Now())
	return [][]byte{der}, err
}
