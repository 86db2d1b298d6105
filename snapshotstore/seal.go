package snapshotstore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// sealOverhead is what encryption adds to an object: a nonce and a tag.
const sealOverhead = 12 + 16

// sealer encrypts and names the objects of one state (AES-256-GCM with random nonces). Names depend on the key, so
// states with different keys never share an object.
type sealer struct {
	number uint32 // identifies the key in stored objects; not necessarily unique
	name   *tree.Key
	aead   cipher.AEAD
}

func newSealer(secret [32]byte) (*sealer, error) {
	derive := func(what string, length int) []byte {
		key, err := hkdf.Key(sha256.New, secret[:], nil, "isonomia state "+what, length)
		if err != nil {
			panic("snapshotstore: " + err.Error()) // only a length that is too large is an error
		}
		return key
	}
	block, err := aes.NewCipher(derive("data", 32))
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return &sealer{number: max(1, binary.LittleEndian.Uint32(derive("number", 4))), name: tree.NewKey([32]byte(derive("names", 32))), aead: aead}, err
}

// seal appends the encrypted form of a stored object to dst[:0]. The header stays in clear text, and gets the key number.
func (k *sealer) seal(dst, stored []byte) []byte {
	dst = append(dst[:0], stored[:storedHeader]...)
	binary.LittleEndian.PutUint32(dst[1:], k.number)
	return k.aead.Seal(dst, nil, stored[storedHeader:], dst[:storedHeader:storedHeader])
}

// open is the inverse of seal.
func (k *sealer) open(sealed []byte, in *tree.Scratch) ([]byte, error) {
	stored := in.Take(len(sealed))[:storedHeader]
	copy(stored, sealed)
	clear(stored[1:5])
	return k.aead.Open(stored, nil, sealed[storedHeader:], sealed[:storedHeader])
}

// UseStateKeys adds keys that encrypt states: see StateOptions.Key. Without the key, the store keeps encrypted objects
// that it has, but cannot read them or accept new ones (ErrNoKey).
func (s *Store) UseStateKeys(keys ...[32]byte) error {
	for _, k := range keys {
		if _, err := s.keys.sealer(&k); err != nil {
			return err
		}
	}
	return nil
}

// sealer returns the sealer for a key, and registers it. It returns nil for a nil key.
func (r *keyring) sealer(secret *[32]byte) (*sealer, error) {
	if secret == nil {
		return nil, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if k := r.known[*secret]; k != nil {
		return k, nil
	}
	k, err := newSealer(*secret)
	if err != nil {
		return nil, err
	}
	if r.known == nil {
		r.known, r.sealers = map[[32]byte]*sealer{}, map[uint32][]*sealer{}
	}
	r.known[*secret], r.sealers[k.number] = k, append(r.sealers[k.number], k)
	return k, nil
}

// unseal decrypts a stored object, and returns the sealer that it used. An unencrypted object is returned unchanged, with a nil sealer.
func (r *keyring) unseal(stored []byte, in *tree.Scratch) ([]byte, *sealer, error) {
	if len(stored) < storedHeader {
		return stored, nil, nil
	}
	number := binary.LittleEndian.Uint32(stored[1:])
	if number == 0 {
		return stored, nil, nil
	}
	r.mu.RLock()
	keys := r.sealers[number]
	r.mu.RUnlock()
	for _, k := range keys {
		if open, err := k.open(stored, in); err == nil {
			return open, k, nil
		}
	}
	if len(keys) > 0 {
		return nil, nil, fmt.Errorf("%w: it cannot be decrypted", errDamaged)
	}
	return nil, nil, ErrNoKey
}

// naming returns the key that names the objects of a state: that of by, or the first of the store.
func (r *keyring) naming(by *sealer) (*tree.Key, error) {
	if by != nil {
		return by.name, nil
	}
	return r.first()
}

// verifySealed is like verify, for an object that by has encrypted. by is nil for an unencrypted object.
func (r *keyring) verifySealed(by *sealer, id ID, plain []byte, naming Naming) error {
	if by == nil {
		return r.verify(id, plain, naming)
	}
	if by.name.Name(plain) != id {
		return fmt.Errorf("%w: its content does not match its keyed hash", errDamaged)
	}
	return nil
}

// keyOf returns the key that names the objects of a snapshot.
func (s *Store) keyOf(root ID) (*tree.Key, error) {
	stored, err := s.GetRaw(root)
	if errors.Is(err, ErrMissing) { // its key is unknown, but with no key at all nothing can be restored
		return s.keys.first()
	}
	if err != nil {
		return nil, err
	}
	_, by, err := s.keys.unseal(stored, nil)
	if err != nil {
		return nil, err
	}
	return s.keys.naming(by)
}
