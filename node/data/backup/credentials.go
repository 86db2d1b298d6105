package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

const managersKeySize = 32

var errCredentialsLost = errors.New("the backup remote's credentials and keys were lost with the manager nodes")

// credentials are the login and encryption keys of a backup remote. They are stored, encrypted, in state.RemoteConfig.Secret.
type credentials struct {
	Login remote.Login       `json:"login"`
	Ring  repository.KeyRing `json:"ring"`
	// Inherited are the managers' keys of other clusters that have written to this remote. They decrypt the secrets in those clusters' backups.
	Inherited [][]byte `json:"inherited,omitempty"`
	// Recovered means that this cluster was recovered from a backup. Seen is the sequence number of the remote's newest backup then, or 0 if unknown.
	Recovered bool   `json:"recovered,omitempty"`
	Seen      uint32 `json:"seen,omitempty"`
}

func credentialsEncryptionPurpose(name string) string { return "isonomia remote " + name }

func (c credentials) encrypt(name string, managers keyring.Keyring) ([]byte, error) {
	plain, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	return managers.Seal(plain, credentialsEncryptionPurpose(name))
}

func decryptCredentials(cfg state.RemoteConfig, managers keyring.Keys) (c credentials, err error) {
	plain := managers.Open(cfg.Secret, credentialsEncryptionPurpose(cfg.Name))
	if plain == nil {
		return c, errCredentialsLost
	}
	err = json.Unmarshal(plain, &c)
	return c, err
}

// mergeKeyLists concatenates lists of keys, keeping their order and dropping duplicates.
func mergeKeyLists(lists ...[][]byte) (all [][]byte) {
	for _, key := range slices.Concat(lists...) {
		if !slices.ContainsFunc(all, func(have []byte) bool { return bytes.Equal(have, key) }) {
			all = append(all, key)
		}
	}
	return all
}
