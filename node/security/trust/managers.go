package trust

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// Data for managers are encrypted with a key derived from the CA's key. A removed manager knows that key, so it changes
// with the CA. Older data are not re-encrypted: State keeps the former keys, encrypted with the current one.

const managersKeySize = 32

// maxFormerKeys bounds how many keys are kept: each stands for the removal of a manager.
const maxFormerKeys = 256

func managersKey(ca *mesh.CA) ([]byte, error) {
	secret, err := ca.KeyDER()
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, secret, nil, "isonomia key of managers", managersKeySize)
}

const formerKeys = "isonomia former keys of managers"

// managersKeys returns the managers' keys of a cluster, the current one first.
func managersKeys(ca *mesh.CA, c state.Cluster) ([][]byte, error) {
	key, err := managersKey(ca)
	if err != nil || len(c.Former) == 0 {
		return [][]byte{key}, err
	}
	former, err := keyring.Decrypt(key, c.Former, formerKeys)
	if err != nil {
		return [][]byte{key}, fmt.Errorf("read the managers' previous keys: %w", err)
	}
	return slices.AppendSeq([][]byte{key}, slices.Chunk(former, managersKeySize)), nil
}

// ManagersKeys returns the keys with which managers encrypt, the current one first. It fails on a node without the CA's
// key.
func (u *Upkeep) ManagersKeys(c state.Cluster) ([][]byte, error) {
	ca, err := u.openCA(c)
	if err != nil {
		return nil, err
	}
	return managersKeys(ca, c)
}

// keepFormer encrypts the former managers' keys with the key derived from the next CA, for storing in State.
func keepFormer(former [][]byte, next *mesh.CA) ([]byte, error) {
	key, err := managersKey(next)
	if err != nil {
		return nil, err
	}
	return keyring.Encrypt(key, slices.Concat(former[:min(len(former), maxFormerKeys)]...), formerKeys)
}
