// Package keyring encrypts for the managers. A removed manager knows their key until the leader has replaced it, and
// nothing is sealed meanwhile.
package keyring

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ErrExposed refuses to seal. A call to the leader is repeated after it, so its handler seals before it changes anything.
var ErrExposed = &api.Error{Code: api.CodeNoQuorum, Message: "the cluster is replacing its keys, because a removed manager node knows them", Hint: "Try again in a moment."}

// Keys are the managers' keys of some cluster at some time. They may be outdated, so they only open.
type Keys [][]byte

// Open returns nil if the box is empty, or none of the keys fits.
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

// New returns a Keyring. keys is trust.Upkeep.ManagersKeys.
func New(current func() *state.State, keys func(state.Cluster) ([][]byte, error)) Keyring {
	return Keyring{current, keys}
}

// Seal encrypts for the present managers. purpose binds the box to its place in State.
func (r Keyring) Seal(plain []byte, purpose string) ([]byte, error) {
	keys, err := r.Ready()
	if err != nil {
		return nil, err
	}
	return Encrypt(keys[0], plain, purpose)
}

// Open is Keys.Open. It fails on a node without the managers' keys, and works while they are being replaced.
func (r Keyring) Open(box []byte, purpose string) ([]byte, error) {
	keys, err := r.keys(r.state().Cluster)
	if plain := Keys(keys).Open(box, purpose); plain != nil {
		return plain, nil
	}
	return nil, err
}

// Ready returns the keys if Seal would work now. It spares a caller work that would be in vain.
func (r Keyring) Ready() (Keys, error) {
	c := r.state().Cluster
	if Exposed(c) {
		return nil, ErrExposed
	}
	return r.keys(c)
}

// Exposed reports whether a removed manager knows the present key.
func Exposed(c state.Cluster) bool { return c.Exposed == state.ExposedAuthority }
