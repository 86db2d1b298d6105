package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/keyring"
)

const managersKeySize = 32

var errSealed = errors.New("the backup remote's credentials and keys were lost with the manager nodes")

// credentials are the content of state.RemoteConfig.Secret.
type credentials struct {
	Login remote.Login       `json:"login"`
	Ring  repository.KeyRing `json:"ring"`
	// Inherited are the managers' keys of the other clusters that have written the remote.
	Inherited [][]byte `json:"inherited,omitempty"`
	// Recovered says that the cluster got the remote by a recovery. Seen is the sequence of its newest backup then; 0 = unknown.
	Recovered bool   `json:"recovered,omitempty"`
	Seen      uint32 `json:"seen,omitempty"`
}

func credentialsPurpose(name string) string { return "isonomia remote " + name }

func (c credentials) seal(name string, managers keyring.Keyring) ([]byte, error) {
	plain, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	return managers.Seal(plain, credentialsPurpose(name))
}

func openCredentials(cfg state.RemoteConfig, managers keyring.Keys) (c credentials, err error) {
	plain := managers.Open(cfg.Secret, credentialsPurpose(cfg.Name))
	if plain == nil {
		return c, errSealed
	}
	err = json.Unmarshal(plain, &c)
	return c, err
}

// joinKeys returns each key once, in the order given.
func joinKeys(lists ...[][]byte) (all [][]byte) {
	for _, key := range slices.Concat(lists...) {
		if !slices.ContainsFunc(all, func(have []byte) bool { return bytes.Equal(have, key) }) {
			all = append(all, key)
		}
	}
	return all
}
