package secrets

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// NewestValue decrypts a secret's newest value with the managers' keys of the cluster that it belongs to.
func NewestValue(secret state.Secret, managers [][]byte) (value []byte, ok bool) {
	version := secret.Newest()
	what := purpose(secret.System, secret.Name, version.Number)
	value, err := keyring.Decrypt(keyring.Keys(managers).Open(version.Key, what), version.Box, what)
	return value, err == nil
}

// AdoptKeys lets this cluster read snapshots that another cluster has encrypted. That cluster's machines may be compromised, so new snapshots get a
// new key. It works only on a raft server.
func (v *Vault) AdoptKeys(ctx context.Context, component string, keys [][32]byte) error {
	v.granting.Lock()
	defer v.granting.Unlock()
	s := v.cfg.Replica.State()
	managers, err := v.cfg.Keys(s.Cluster)
	if err != nil {
		return err
	}
	known, number := SnapshotKeys(s, managers, component), uint64(len(s.Keys.At(component).Keys))
	var cmds []state.Command
	for _, key := range keys {
		if slices.Contains(known, key) {
			continue
		}
		number++
		sealed, err := v.keyring().Seal(key[:], statePurpose(component, number))
		if err != nil {
			return err
		}
		cmds = append(cmds, state.KeepStateKey{Component: component, Key: state.StateKey{Number: number, Managers: sealed}})
	}
	if len(cmds) == 0 {
		return nil
	}
	next, err := v.newStateKey(component, number+1)
	if err != nil {
		return err
	}
	index, err := v.keepKeys(ctx, append(cmds, next)...)
	if err == nil {
		_, err = v.cfg.Replica.Wait(ctx, index)
	}
	return err
}

// SnapshotKeys returns the encryption keys of a service's snapshots that the managers' keys can decrypt. s may be another cluster's State.
func SnapshotKeys(s *state.State, managers [][]byte, component string) (all [][32]byte) {
	for _, k := range s.Keys.At(component).Keys {
		if key := keyring.Keys(managers).Open(k.Managers, statePurpose(component, k.Number)); len(key) == 32 {
			all = append(all, [32]byte(key))
		}
	}
	return all
}
