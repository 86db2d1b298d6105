package certificates

import (
	"bytes"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	maxClockSkew  = 5 * time.Minute // how far the CA's clock may be ahead of this node's
	minRSABits    = 2048
	byteOrderMark = "\ufeff"
)

// validateKeyPair parses a PEM chain and key, and checks that clients that trust the issuer would accept them for host.
func validateKeyPair(host string, chain, key []byte, now time.Time) (tls.Certificate, error) {
	chain, key = bytes.TrimPrefix(chain, []byte(byteOrderMark)), bytes.TrimPrefix(key, []byte(byteOrderMark))
	begun := bytes.Count(chain, []byte("-----BEGIN CERTIFICATE-----"))
	pair, err := tls.X509KeyPair(chain, key)
	switch {
	case begun == 0:
		return pair, errors.New("the certificate is not PEM: it has no line BEGIN CERTIFICATE")
	case err != nil && bytes.Contains(key, []byte("ENCRYPTED")):
		return pair, errors.New("the key has a passphrase: remove that with openssl pkey")
	case !bytes.Contains(key, []byte("PRIVATE KEY-----")):
		return pair, errors.New("the key is not PEM: it has no line BEGIN PRIVATE KEY")
	case err != nil:
		return pair, fmt.Errorf("the key and the first certificate do not match: %s", strings.TrimPrefix(err.Error(), "tls: "))
	case begun != len(pair.Certificate):
		return pair, errors.New("a certificate of the chain is cut off or damaged")
	case len(chainPEM(pair.Certificate...)) > state.MaxSecret:
		return pair, fmt.Errorf("the certificate chain has more than %d KiB", state.MaxSecret>>10)
	}
	for i, der := range pair.Certificate {
		if _, err := x509.ParseCertificate(der); err != nil {
			return pair, fmt.Errorf("certificate %d of the chain: %w", i+1, err)
		}
	}
	return pair, validateLeaf(host, pair.Leaf, now)
}

func validateLeaf(host string, leaf *x509.Certificate, now time.Time) error {
	forServers := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageServerAuth || u == x509.ExtKeyUsageAny }
	switch rsaKey, isRSA := leaf.PublicKey.(*rsa.PublicKey); {
	case len(leaf.DNSNames) == 0:
		return errors.New("the certificate has no host in subjectAltName, and clients ignore its common name")
	case leaf.VerifyHostname(host) != nil: // a wildcard host matches only the same wildcard
		return fmt.Errorf("the certificate is not for %s, but for %s", host, strings.Join(leaf.DNSNames, ", "))
	case now.After(leaf.NotAfter):
		return fmt.Errorf("the certificate expired at %s", formatTime(leaf.NotAfter))
	case len(leaf.ExtKeyUsage) > 0 && !slices.ContainsFunc(leaf.ExtKeyUsage, forServers):
		return errors.New("the certificate is not for servers: its extended key usage lacks serverAuth")
	case isRSA && rsaKey.N.BitLen() < minRSABits:
		return fmt.Errorf("the key has %d bits, and clients require at least %d", rsaKey.N.BitLen(), minRSABits)
	case now.Add(maxClockSkew).Before(leaf.NotBefore):
		return &attemptError{err: fmt.Errorf("the certificate is not valid before %s", formatTime(leaf.NotBefore)), until: leaf.NotBefore}
	}
	return nil
}
