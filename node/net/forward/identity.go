package forward

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
)

const (
	proxyCertSubject = "isonomia proxy" // distinguishes this certificate from anything else that a node's key signs
	linkALPN         = "isonomia-link/1"
)

// Credentials returns, as PEM, a key for the node's proxy and a certificate for it, signed with the node's key. The result is deterministic, and
// reveals nothing about the node's private key. It never expires, but is accepted only while the node is a member.
func Credentials(node ed25519.PrivateKey) ([]byte, error) {
	seed, err := hkdf.Key(sha256.New, node.Seed(), nil, proxyCertSubject, ed25519.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("derive the proxy's key: %w", err)
	}
	key := ed25519.NewKeyFromSeed(seed)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: proxyCertSubject},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)} // RFC 5280 defines this date as "never expires"
	issuer := &x509.Certificate{Subject: pkix.Name{CommonName: "isonomia node"}, SubjectKeyId: node.Public().(ed25519.PublicKey)}
	certificate, err1 := x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), node)
	private, err2 := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err1, err2); err != nil {
		return nil, fmt.Errorf("make the proxy's certificate: %w", err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), nil
}

type tlsIdentity struct{ certificate tls.Certificate }

func parseCredentials(text []byte) (*tlsIdentity, error) {
	certificate, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, fmt.Errorf("read the proxy's credentials: %w", err)
	}
	return &tlsIdentity{certificate}, nil
}

// tlsConfig returns the TLS settings for either end of a link. It accepts only the proxies of nodes that satisfy admit, even on a resumed session.
func (id *tlsIdentity) tlsConfig(admit func(node string) bool) *tls.Config {
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{linkALPN},
		ServerName:         "node.isonomia",                            // the server name is sent in clear text, so it is the same for all nodes
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, // VerifyConnection does the verification
		DynamicRecordSizingDisabled: true,
		ClientSessionCache:          tls.NewLRUClientSessionCache(1),
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !s.DidResume && !isSignedByNodeKey(s.PeerCertificates[0]) {
				return errors.New("the certificate is not that of a node's proxy")
			}
			if node := peerNodeID(s); !admit(node) {
				return fmt.Errorf("node %.8s is not expected here", node)
			}
			return nil
		},
	}
	if id != nil {
		c.Certificates = []tls.Certificate{id.certificate}
	}
	return c
}

// isSignedByNodeKey reports whether c is a proxy's certificate, signed by the node key in its AuthorityKeyId field.
func isSignedByNodeKey(c *x509.Certificate) bool {
	return c.Subject.CommonName == proxyCertSubject && len(c.AuthorityKeyId) == ed25519.PublicKeySize &&
		ed25519.Verify(c.AuthorityKeyId, c.RawTBSCertificate, c.Signature)
}

func peerNodeID(s tls.ConnectionState) string {
	return mesh.NodeID(s.PeerCertificates[0].AuthorityKeyId)
}
