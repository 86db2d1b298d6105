package keyring

import (
	"crypto/aes"
	"crypto/cipher"
)

// Encrypt encrypts with a 32-byte key (AES-256-GCM). purpose is authenticated, and must be the same in Decrypt. Data for the managers must go through
// Keyring.Seal instead.
func Encrypt(key, plaintext []byte, purpose string) ([]byte, error) {
	gcm, err := newGCM(key)
	if err != nil {
		return nil, err
	}
	return gcm.Seal(nil, nil, plaintext, []byte(purpose)), nil
}

// Decrypt is the inverse of Encrypt.
func Decrypt(key, sealed []byte, purpose string) ([]byte, error) {
	gcm, err := newGCM(key)
	if err != nil {
		return nil, err
	}
	return gcm.Open(nil, nil, sealed, []byte(purpose))
}

func newGCM(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
