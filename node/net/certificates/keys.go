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

	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// Each encrypted key is bound to one of these purpose strings, so that its ciphertext cannot be moved to another field of State.
const (
	purposeAccountKey         = "isonomia ACME account"
	purposeExternalAccountKey = "isonomia ACME external account"
	purposeLocalCAKey         = "isonomia local CA"
)

func hostKeyEncryptionPurpose(host string) string { return "isonomia certificate of " + host }

func (m *Manager) managersKeyring() keyring.Keyring { return keyring.New(m.cfg.Known, m.cfg.Keys) }

func (m *Manager) encryptForManagers(plain []byte, purpose string) ([]byte, error) {
	box, err := m.managersKeyring().Seal(plain, purpose)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errStepInterrupted, err)
	}
	return box, nil
}

// newEncryptedPrivateKey generates a private key, and also returns it as encrypted PEM.
func (m *Manager) newEncryptedPrivateKey(purpose string) (key *ecdsa.PrivateKey, box []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	text, err := keyPEM(key)
	if err == nil {
		box, err = m.encryptForManagers(text, purpose)
	}
	return key, box, err
}

// decryptPrivateKey decrypts a key that newEncryptedPrivateKey encrypted. It returns nil if the key cannot be decrypted.
func decryptPrivateKey(keys keyring.Keys, box []byte, purpose string) *ecdsa.PrivateKey {
	block, _ := pem.Decode(keys.Open(box, purpose))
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

func parseLeafCertificate(chain string) (*x509.Certificate, error) {
	block, _ := pem.Decode([]byte(chain))
	if block == nil {
		return nil, errors.New("there is no certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}
