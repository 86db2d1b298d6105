package secrets

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// ValuesOf decrypts the secrets of an instance with the managers' keys. s may be the State of a backup.
func ValuesOf(s *state.State, managers [][]byte, r state.InstanceSpec) (map[string][]byte, error) {
	values := map[string][]byte{}
	for name, number := range r.Spec.Secrets {
		version, _ := s.Secrets.At(state.SecretKey(r.System, name)).Version(number)
		what := purpose(r.System, name, version.Number)
		value, err := keyring.Decrypt(keyring.Keys(managers).Open(version.Key, what), version.Box, what)
		if err != nil {
			return nil, fmt.Errorf("secret %s of %s is missing, or none of the managers' keys can decrypt it", name, r.Service)
		}
		values[name] = value
	}
	return values, nil
}
