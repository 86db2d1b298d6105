// Package keyring encrypts data with the key that all managers share. A removed manager knows that key until the leader has replaced it, so nothing
// is encrypted meanwhile.
package keyring

import (
	"crypto/aes"
	"crypto/cipher"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ErrExposed is returned by Seal while the managers' key is being replaced. Callers retry, so a handler must call Seal before it changes anything.
var ErrExposed = &api.Error{Code: api.CodeNoQuorum, Message: "the cluster is replacing its keys, because a removed manager node knows them", Hint: "Try again in a moment."}

// Keys are the managers' keys of any cluster at any time. They may be outdated, so they can only decrypt.
type Keys [][]byte

// Open decrypts box with the first key that fits. It returns nil if the box is empty or no key fits.
func (k Keys) Open(box []byte, purpose string) []byte {
	for _, key := range k {
		if plain, err := Decrypt(key, box, purpose); err == nil {
			return plain
		}
	}
	return nil
}

// Keyring has this cluster's keys. It looks them up at each call, because a manager may be removed during a long step.
type Keyring struct {
	state func() *state.State
	keys  func(state.Cluster) ([][]byte, error)
}

// New returns a Keyring. keys looks up the managers' keys, as trust.Upkeep.ManagersKeys does.
func New(current func() *state.State, keys func(state.Cluster) ([][]byte, error)) Keyring {
	return Keyring{current, keys}
}

// Seal encrypts data with the present managers' key. purpose binds the ciphertext to its place in State.
func (r Keyring) Seal(plain []byte, purpose string) ([]byte, error) {
	keys, err := r.Ready()
	if err != nil {
		return nil, err
	}
	return Encrypt(keys[0], plain, purpose)
}

// Open decrypts box with this cluster's keys. It fails on a node without the managers' keys, and works while they are being replaced.
func (r Keyring) Open(box []byte, purpose string) ([]byte, error) {
	keys, err := r.keys(r.state().Cluster)
	if plain := Keys(keys).Open(box, purpose); plain != nil {
		return plain, nil
	}
	return nil, err
}

// Ready returns the keys, or the error that Seal would return now, so that a caller can fail before it does expensive work.
func (r Keyring) Ready() (Keys, error) {
	c := r.state().Cluster
	if Exposed(c) {
		return nil, ErrExposed
	}
	return r.keys(c)
}

// Exposed reports whether a removed manager knows the present key.
func Exposed(c state.Cluster) bool { return c.Exposed == state.ExposedAuthority }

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
