package mesh

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"slices"
	"time"
)

const (
	// LeafLife is the default lifetime of a node's certificate. A certificate is renewed after half of its lifetime.
	LeafLife = 7 * 24 * time.Hour

	clockSlop = time.Hour // how far behind a peer's clock may be
	uriScheme = "isonomia"
	dnsSuffix = ".node.isonomia"
)

// noExpiry is the date by which RFC 5280 means "never".
var noExpiry = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)

// CA is the cluster's certificate authority (P-256). It does not expire. Any holder of Key can issue member certificates.
type CA struct {
	Cert *x509.Certificate
	Key  *ecdsa.PrivateKey
}

// NewCA makes an authority for the cluster of that name.
func NewCA(name string) (*CA, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make CA %q: %w", name, err)
	}
	t := &x509.Certificate{
		SerialNumber: newSerial(), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Unix(0, 0), NotAfter: noExpiry,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, &key.PublicKey, key)
	if err != nil {
		return nil, fmt.Errorf("make CA %q: %w", name, err)
	}
	cert, err := x509.ParseCertificate(der)
	return &CA{Cert: cert, Key: key}, err
}

// ParseCA rebuilds a CA from the values of Cert.Raw and KeyDER.
func ParseCA(certDER, keyDER []byte) (*CA, error) {
	cert, err := x509.ParseCertificate(certDER)
	if err != nil {
		return nil, fmt.Errorf("parse CA certificate: %w", err)
	}
	k, err := x509.ParsePKCS8PrivateKey(keyDER)
	if err != nil {
		return nil, fmt.Errorf("parse CA key: %w", err)
	}
	key, ok := k.(*ecdsa.PrivateKey)
	if !ok || !cert.IsCA || !key.PublicKey.Equal(cert.PublicKey) {
		return nil, errors.New("parse CA: the key does not match the certificate")
	}
	return &CA{Cert: cert, Key: key}, nil
}

// KeyDER returns the private key in PKCS #8. Seal it before it leaves the process.
func (ca *CA) KeyDER() ([]byte, error) { return x509.MarshalPKCS8PrivateKey(ca.Key) }

// Fingerprint returns the 32 characters that identify the CA in tokens.
func (ca *CA) Fingerprint() string { return fingerprint(ca.Cert.Raw) }

// SignNode issues the certificate of the node with that key, valid for TLS clients and servers. It has the URI
// isonomia://node/<id> and the DNS name <id>.node.isonomia. A life of 0 means LeafLife.
func (ca *CA) SignNode(pub ed25519.PublicKey, now time.Time, life time.Duration) (leafDER []byte, err error) {
	return ca.signNode(pub, now, life, nodeURI(NodeID(pub)))
}

// SignManager is SignNode for a manager, see IsManager.
func (ca *CA) SignManager(pub ed25519.PublicKey, now time.Time, life time.Duration) (leafDER []byte, err error) {
	return ca.signNode(pub, now, life, nodeURI(NodeID(pub)), managerURI(NodeID(pub)))
}

func (ca *CA) signNode(pub ed25519.PublicKey, now time.Time, life time.Duration, uris ...*url.URL) ([]byte, error) {
	id := NodeID(pub)
	t := leafTemplate(id, now, life)
	t.DNSNames = []string{id + dnsSuffix}
	t.URIs = uris
	t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	der, err := x509.CreateCertificate(rand.Reader, t, ca.Cert, pub, ca.Key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate of node %q: %w", id, err)
	}
	return der, nil
}

// leafTemplate returns a certificate template that is backdated for slow clocks: by an hour, but at most an eighth of
// life.
func leafTemplate(name string, now time.Time, life time.Duration) *x509.Certificate {
	life = cmp.Or(life, LeafLife)
	return &x509.Certificate{
		SerialNumber: newSerial(), Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-min(clockSlop, life/8)), NotAfter: now.Add(life),
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
}

// VerifyNode checks that leaf is a valid member certificate, signed by one of cas, and returns the node's id. The
// certificate must name the node that its key belongs to. If now is zero, expiry is not checked. That of a CA never is.
func VerifyNode(leaf *x509.Certificate, cas []*x509.Certificate, now time.Time) (id string, err error) {
	pub, ok := leaf.PublicKey.(ed25519.PublicKey)
	if !ok {
		return "", errors.New("a node's certificate is invalid: its public key is not an Ed25519 key")
	}
	id = NodeID(pub)
	if now.IsZero() {
		now = leaf.NotBefore
	}
	pool := x509.NewCertPool()
	for _, c := range cas {
		pool.AddCert(trustAnchor(c, now))
	}
	_, err = leaf.Verify(x509.VerifyOptions{Roots: pool, Intermediates: x509.NewCertPool(), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return "", fmt.Errorf("verify certificate of %q: %w", id, err)
	}
	for _, u := range leaf.URIs {
		if *u == *nodeURI(id) {
			return id, nil
		}
	}
	return "", fmt.Errorf("verify certificate of %q: the certificate is for another node", id)
}

// trustAnchor returns a CA's certificate as valid now. Earlier releases gave it ten years from the founder's clock, right or
// wrong. Signing its key anew would prove nothing more, and would change the fingerprint that tokens and logins have pinned.
func trustAnchor(ca *x509.Certificate, now time.Time) *x509.Certificate {
	anchor := *ca
	anchor.NotBefore, anchor.NotAfter = now, now
	return &anchor
}

// IsManager reports whether a certificate that VerifyNode accepts is a manager's: it has the URI isonomia://manager/<id>.
func IsManager(leaf *x509.Certificate) bool {
	pub, ok := leaf.PublicKey.(ed25519.PublicKey)
	return ok && slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool { return *u == *managerURI(NodeID(pub)) })
}

func managerURI(id string) *url.URL {
	return &url.URL{Scheme: uriScheme, Host: "manager", Path: "/" + id}
}

func nodeURI(id string) *url.URL { return &url.URL{Scheme: uriScheme, Host: "node", Path: "/" + id} }

func newSerial() *big.Int {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	b[0] &= 0x7f
	return new(big.Int).SetBytes(b[:])
}

// selfSigned returns the certificate that a node presents before the CA has issued one.
func selfSigned(id *Identity, now time.Time) ([]byte, error) {
	t := leafTemplate(id.ID, now, 0)
	t.URIs = []*url.URL{nodeURI(id.ID)}
	t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	der, err := x509.CreateCertificate(rand.Reader, t, t, id.Public(), id.Key)
	if err != nil {
		return nil, fmt.Errorf("make certificate of %q: %w", id.ID, err)
	}
	return der, nil
}
