package https

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
)

// refreshCertificate reloads or renews the listener's certificate if needed. After an error, the previous certificate stays in use.
func (l *apiListener) refreshCertificate(ctx context.Context, now time.Time) error {
	if l.CertFile != "" {
		return l.loadCertificate(l.CertFile, l.KeyFile, now)
	}
	if l.cert.Load() == nil {
		_ = l.loadCertificate(l.File, l.File, now) // if the saved certificate cannot be loaded, a new one is requested below
	}
	s := l.State()
	node, member := s.Nodes.Get(l.Node)
	names := l.certificateNames(node)
	if cert := l.cert.Load(); !member || cert != nil && isCertificateCurrent(cert.Leaf, authorityName(s.Cluster, node.Role()), names, now) {
		return nil
	}
	return l.renewCertificate(ctx, names)
}

func isCertificateCurrent(leaf *x509.Certificate, issuer string, names []string, now time.Time) bool {
	has := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		has = append(has, ip.String())
	}
	slices.Sort(has)
	return leaf.Issuer.CommonName == issuer && slices.Equal(has, names) && now.After(leaf.NotBefore) && leaf.NotAfter.Sub(now) > certificateLifetime/2
}

func (l *apiListener) loadCertificate(certFile, keyFile string, now time.Time) error {
	chain, chainErr := textfile.ReadFile(certFile, textfile.MaxSetting)
	key, keyErr := textfile.ReadFile(keyFile, textfile.MaxSetting)
	if err := cmp.Or(chainErr, keyErr); err != nil {
		return err
	}
	cert, both := l.cert.Load(), slices.Concat(chain, key)
	if !bytes.Equal(both, l.loaded) {
		pair, err := tls.X509KeyPair(chain, key)
		if err != nil {
			return fmt.Errorf("load %s and %s: %w", certFile, keyFile, err)
		}
		cert = &pair
	}
	if now.After(cert.Leaf.NotAfter) {
		return fmt.Errorf("the certificate %s expired at %s", certFile, cert.Leaf.NotAfter.Format(time.RFC3339))
	}
	l.loaded = both
	l.cert.Store(cert)
	return nil
}

// renewCertificate generates a key and has a manager sign it. It saves both, so that the agent can start while no manager answers.
func (l *apiListener) renewCertificate(ctx context.Context, names []string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	public, publicErr := key.PublicKey.Bytes()
	private, privateErr := x509.MarshalPKCS8PrivateKey(key)
	if err := cmp.Or(publicErr, privateErr); err != nil {
		return err
	}
	answer, err := l.Sign(ctx, Request{Key: public, Names: names})
	if err != nil {
		return err
	}
	both := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), answer.Leaf...)
	cert, err := tls.X509KeyPair(both, both)
	if err != nil {
		return fmt.Errorf("load the cluster's certificate: %w", err)
	}
	l.cert.Store(&cert)
	return durable.WriteFile(l.File, both, 0o600)
}
