package certificates

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/trust"
)

// purpose binds a ciphertext to its place in State.
type purpose string

const (
	forAccount purpose = "isonomia ACME account"
	forEAB     purpose = "isonomia ACME external account"
	forLocalCA purpose = "isonomia local CA"
)

func forHost(host string) purpose { return purpose("isonomia certificate of " + host) }

// keyring has the managers' keys, the present one first.
type keyring [][]byte

// keyring returns keys that are fit to encrypt with.
func (m *Manager) keyring(s *state.State) (keyring, error) {
	if s.Cluster.Exposed == state.ExposedAuthority {
		return nil, &api.Error{Code: api.CodeNoQuorum, Message: "the keys that a removed manager knows are being replaced", Hint: "Try again in a moment."}
	}
	return m.cfg.Keys(s.Cluster)
}

// seal looks up the present key each time, because a manager may have been removed during a long step.
func (m *Manager) seal(plain []byte, p purpose) ([]byte, error) {
	keys, err := m.keyring(m.cfg.Known())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errInterrupted, err)
	}
	return trust.Encrypt(keys[0], plain, string(p))
}

// open returns nil if the box is empty, or its key is lost.
func (k keyring) open(box []byte, p purpose) []byte { return trust.DecryptWithAny(k, box, string(p)) }

// newKey makes a private key, and encrypts its PEM.
func (m *Manager) newKey(p purpose) (key *ecdsa.PrivateKey, box []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	text, err := keyPEM(key)
	if err == nil {
		box, err = m.seal(text, p)
	}
	return key, box, err
}

// openKey opens a box of newKey. It returns nil where open does.
func (k keyring) openKey(box []byte, p purpose) *ecdsa.PrivateKey {
	block, _ := pem.Decode(k.open(box, p))
	if block == nil {
		return nil
	}
	parsed, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, _ := parsed.(*ecdsa.PrivateKey)
	return key
}

func keyPEM(key crypto.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

func chainPEM(chain ...[]byte) string {
	var text strings.Builder
	for _, der := range chain {
		text.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	return text.String()
}

func leafOf(chain string) (*x509.Certificate, error) {
	block, _ := pem.Decode([]byte(chain))
	if block == nil {
		return nil, errors.New("there is no certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}
