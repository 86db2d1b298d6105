package trust

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"

	"filippo.io/age"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// Anybody can encrypt to the public half of a recovery key, so backups are signed too. The signing key is derived from the recovery key, so the one
// line of text that a user keeps both decrypts a backup and proves who wrote it.

// backupSigningKeyLabel is the HKDF label of the backup signing key. It is part of the stored backup format, so it must not change.
const backupSigningKeyLabel = "isonomia signer of backups"

// RecoveryKey is the private key that a user stores outside the cluster. It decrypts and authenticates backups.
type RecoveryKey struct {
	Identity  age.Identity
	Recipient string
	Signer    ed25519.PrivateKey
}

// RecoveryRecipient is what managers know of a RecoveryKey. Signer is nil for a key of an earlier release, until a person confirms it.
type RecoveryRecipient struct {
	Recipient string
	Signer    ed25519.PrivateKey
}

// ParseRecoveryKey reads the file of one recovery key.
func ParseRecoveryKey(text string) (RecoveryKey, error) {
	keys, err := parseRecoveryKey(text)
	if err != nil {
		return RecoveryKey{}, fmt.Errorf("that is not a valid recovery key: %w", err)
	}
	key, ok := keys[0].(*age.X25519Identity)
	if !ok || len(keys) > 1 {
		return RecoveryKey{}, errors.New("the file must have one recovery key, and no other key")
	}
	return recoveryKeyOf(key)
}

func recoveryKeyOf(key *age.X25519Identity) (RecoveryKey, error) {
	seed, err := hkdf.Key(sha256.New, []byte(key.String()), nil, backupSigningKeyLabel, ed25519.SeedSize)
	if err != nil {
		return RecoveryKey{}, err
	}
	return RecoveryKey{Identity: key, Recipient: key.Recipient().String(), Signer: ed25519.NewKeyFromSeed(seed)}, nil
}

// toStateRecord returns the recovery key's record for State: its public half, the encrypted backup signing key, and the CA encrypted to it.
func (k RecoveryKey) toStateRecord(ca *mesh.CA) (state.Recovery, error) {
	r := state.Recovery{Recipient: k.Recipient}
	managers, err := managersKey(ca)
	if err == nil {
		r.Signer, err = keyring.Encrypt(managers, k.Signer.Seed(), backupSigningKeyLabel)
	}
	if err == nil {
		r.Sealed, err = sealToRecovery(ca, k.Recipient)
	}
	return r, err
}

// RecoveryOf returns the State record that makes a key the cluster's recovery key. It needs the private key of the cluster's CA.
func (u *Upkeep) RecoveryOf(c state.Cluster, key RecoveryKey) (state.Recovery, error) {
	ca, err := u.openCA(c)
	if err != nil {
		return state.Recovery{}, err
	}
	return key.toStateRecord(ca)
}

// RecoveryRecipients returns the recovery keys that must be able to decrypt a new backup, the current one first. It needs the CA's private key.
func (u *Upkeep) RecoveryRecipients(c state.Cluster) ([]RecoveryRecipient, error) {
	r := c.Recovery
	if r.Recipient == "" {
		return nil, errors.New("this cluster has no recovery key, which backups need: make one with isonomia recovery-key FILE")
	}
	managers, err := u.ManagersKeys(c)
	if err != nil {
		return nil, err
	}
	all := []RecoveryRecipient{{Recipient: r.Recipient, Signer: decryptBackupSigningKey(managers, r.Signer)}}
	if r.Replaced.Recipient != "" {
		all = append(all, RecoveryRecipient{Recipient: r.Replaced.Recipient, Signer: decryptBackupSigningKey(managers, r.Replaced.Signer)})
	}
	return all, nil
}

func decryptBackupSigningKey(managers [][]byte, sealed []byte) ed25519.PrivateKey {
	if seed := keyring.Keys(managers).Open(sealed, backupSigningKeyLabel); len(seed) == ed25519.SeedSize {
		return ed25519.NewKeyFromSeed(seed)
	}
	return nil
}
