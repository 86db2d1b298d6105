package secrets

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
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
	sealed, err := v.sealJSON(project, projectEncryptionPurpose(system))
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
	project := new(api.Project)
	if isOpened, err := v.openJSON(sealed, projectEncryptionPurpose(system), project); !isOpened {
		return nil, err
	}
	return project, nil
}

// SealRequest encrypts the request of a deployment that waits for an import, for state.Import.
func (v *Vault) SealRequest(system string, request any) ([]byte, error) {
	return v.sealJSON(request, requestEncryptionPurpose(system))
}

// OpenRequest is the reverse of SealRequest.
func (v *Vault) OpenRequest(system string, sealed []byte, request any) error {
	isOpened, err := v.openJSON(sealed, requestEncryptionPurpose(system), request)
	if !isOpened && err == nil {
		err = errors.New("this manager cannot decrypt the request of the deployment")
	}
	return err
}

func requestEncryptionPurpose(system string) string { return "isonomia request " + system }

func (v *Vault) sealJSON(value any, purpose string) ([]byte, error) {
	var packed bytes.Buffer
	zipper := gzip.NewWriter(&packed)
	if err := json.NewEncoder(zipper).Encode(value); err != nil {
		return nil, err
	}
	if err := zipper.Close(); err != nil {
		return nil, err
	}
	return v.keyring().Seal(packed.Bytes(), purpose)
}

func (v *Vault) openJSON(sealed []byte, purpose string, value any) (isOpened bool, err error) {
	packed, err := v.keyring().Open(sealed, purpose)
	if packed == nil {
		return false, err
	}
	unzipper, err := gzip.NewReader(bytes.NewReader(packed))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(unzipper, 2*api.MaxRequest)).Decode(value)
	}
	if err != nil {
		return false, fmt.Errorf("read the stored project: %w", err)
	}
	return true, nil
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
