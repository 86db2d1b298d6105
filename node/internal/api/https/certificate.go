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

// refresh brings the certificate up to date. If that fails, the former one stays in use.
func (l *listener) refresh(ctx context.Context, now time.Time) error {
	if l.CertFile != "" {
		return l.load(l.CertFile, l.KeyFile, now)
	}
	if l.cert.Load() == nil {
		_ = l.load(l.File, l.File, now) // otherwise it is replaced
	}
	s := l.State()
	node, member := s.Nodes.Get(l.Node)
	names := l.namesOf(node)
	if cert := l.cert.Load(); !member || cert != nil && isCurrent(cert.Leaf, authorityName(s.Cluster, node.Role()), names, now) {
		return nil
	}
	return l.renew(ctx, names)
}

func isCurrent(leaf *x509.Certificate, issuer string, names []string, now time.Time) bool {
	has := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		has = append(has, ip.String())
	}
	slices.Sort(has)
	return leaf.Issuer.CommonName == issuer && slices.Equal(has, names) && now.After(leaf.NotBefore) && leaf.NotAfter.Sub(now) > leafLife/2
}

func (l *listener) load(certFile, keyFile string, now time.Time) error {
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

// renew has a new key signed. It stores both, for a start at which no manager answers.
func (l *listener) renew(ctx context.Context, names []string) error {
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
