package secrets

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// A Compose project is stored as JSON, compressed with gzip, and encrypted for the managers. The purpose string that is authenticated with it names
// no generation, so a rollback can copy it without a key.
func projectEncryptionPurpose(system string) string { return "isonomia project " + system }

// SealProject encrypts a Compose project for state.Source. It returns nil if there is no project. It works only on
// the leader.
func (v *Vault) SealProject(s *state.State, system string, project *api.Project) ([]byte, error) {
	if project == nil {
		return nil, nil
	}
	var packed bytes.Buffer
	zipper := gzip.NewWriter(&packed)
	if err := json.NewEncoder(zipper).Encode(project); err != nil {
		return nil, err
	}
	if err := zipper.Close(); err != nil {
		return nil, err
	}
	sealed, err := v.keyring().Seal(packed.Bytes(), projectEncryptionPurpose(system))
	if len(sealed) > state.MaxProjectBytes {
		return nil, &api.Error{Code: api.CodeUsage, Hint: "Move large configs into files of their own.",
			Message: fmt.Sprintf("the project's YAML files and variables have %d KB when compressed, and the cluster keeps at most %d KB", len(sealed)>>10, state.MaxProjectBytes>>10)}
	}
	return sealed, err
}

// OpenProject is the inverse of SealProject. It returns nil if there is no project, or if the managers have lost its key.
func (v *Vault) OpenProject(system string, sealed []byte) (*api.Project, error) {
	if len(sealed) == 0 {
		return nil, nil
	}
	packed, err := v.keyring().Open(sealed, projectEncryptionPurpose(system))
	if packed == nil {
		return nil, err
	}
	unzipper, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, fmt.Errorf("read the stored project: %w", err)
	}
	project := new(api.Project)
	if err := json.NewDecoder(io.LimitReader(unzipper, 2*api.MaxRequest)).Decode(project); err != nil {
		return nil, fmt.Errorf("read the stored project: %w", err)
	}
	return project, nil
}

// AdoptProject encrypts a project from the backup of another cluster for this cluster's managers. It returns nil if none of
// the other cluster's keys opens it.
func (v *Vault) AdoptProject(system string, sealed []byte, theirKeys [][]byte) ([]byte, error) {
	packed := keyring.Keys(theirKeys).Open(sealed, projectEncryptionPurpose(system))
	if packed == nil {
		return nil, nil
	}
	return v.keyring().Seal(packed, projectEncryptionPurpose(system))
}
