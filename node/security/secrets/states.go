package secrets

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// Snapshots are encrypted with a key for each component. Managers can read it, and each node that has the state or a copy of it.
// One of those nodes asks the leader when it first needs the key.

func statePurpose(component string, number uint64) string {
	return fmt.Sprintf("isonomia state %s/%d", component, number)
}

// Key returns the key that encrypts new snapshots of a component.
// Afterwards this node's store can read all snapshots of the component.
func (v *Vault) Key(ctx context.Context, component string) (*[32]byte, error) {
	s := v.cfg.Replica.State()
	unread := func(k state.StateKey) bool { return k.Readers[v.cfg.Identity.ID] == nil }
	if have := s.Keys.At(component); len(have.Keys) == 0 || have.Exposed || slices.ContainsFunc(have.Keys, unread) {
		index, err := v.cfg.AskKey(ctx, component)
		if err == nil {
			s, err = v.cfg.Replica.Wait(ctx, index)
		}
		if err != nil {
			return nil, fmt.Errorf("get the encryption key for the snapshots of %s: %w", component, err)
		}
	}
	if err := v.Use(s); err != nil {
		return nil, err
	}
	keys := s.Keys.At(component).Keys
	if len(keys) == 0 {
		return nil, fmt.Errorf("the snapshots of %s have no encryption key", component)
	}
	return v.openState(component, keys[len(keys)-1])
}

// All returns the keys of a component's snapshots that this node can read.
func (v *Vault) All(component string) (all [][32]byte) {
	for _, k := range v.cfg.Replica.State().Keys.At(component).Keys {
		if key, err := v.openState(component, k); err == nil {
			all = append(all, *key)
		}
	}
	return all
}

func (v *Vault) openState(component string, k state.StateKey) (*[32]byte, error) {
	key, err := v.cfg.Identity.Open(statePurpose(component, k.Number), k.Readers[v.cfg.Identity.ID])
	if err == nil && len(key) != 32 {
		err = errors.New("the key has the wrong length")
	}
	if err != nil {
		return nil, fmt.Errorf("the encryption key for the snapshots of %s: %w", component, err)
	}
	return (*[32]byte)(key), nil
}

// Use gives this node's store the keys of all snapshots that the node may read.
func (v *Vault) Use(s *state.State) error {
	v.using.Lock()
	defer v.using.Unlock()
	if v.used == s.Keys {
		return nil
	}
	var failed error
	for component, keys := range s.Keys.All() {
		for _, k := range keys.Keys {
			sealed := string(k.Readers[v.cfg.Identity.ID]) // the numbers begin anew after a system was erased
			if sealed == "" || v.opened[sealed] {
				continue
			}
			key, err := v.openState(component, k)
			if err == nil {
				err = v.cfg.UseKeys(*key)
			}
			if v.opened == nil {
				v.opened = map[string]bool{}
			}
			v.opened[sealed], failed = true, errors.Join(failed, err) // told once
		}
	}
	v.used = s.Keys
	return failed
}

// Grant gives a node access to the snapshots of a component. It creates a new key if managers cannot read the newest
// one, or a removed node knows it. It works only on the leader, and returns the log index of the change.
func (v *Vault) Grant(ctx context.Context, node, component string) (index uint64, err error) {
	v.granting.Lock()
	defer v.granting.Unlock()
	s := v.cfg.Replica.State()
	if !plan.TrustIn(parsed.Model, s).Allows(node, component, plan.HoldKey) {
		return 0, &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("%s is not allowed to access the data of %s", s.NodeName(node), component)}
	}
	managers, err := v.cfg.Keys(s.Cluster)
	if err != nil {
		return 0, err
	}
	open := func(k state.StateKey) []byte {
		return keyring.Keys(managers).Open(k.Managers, statePurpose(component, k.Number))
	}
	if have := s.Keys.At(component); len(have.Keys) == 0 || have.Exposed || open(have.Keys[len(have.Keys)-1]) == nil {
		next, err := v.newStateKey(component, uint64(len(have.Keys))+1)
		if err == nil {
			index, err = v.keepKeys(ctx, next)
		}
		if err == nil {
			s, err = v.cfg.Replica.Wait(ctx, index)
		}
		if err != nil {
			return 0, err
		}
	}
	var cmds []state.Command
	for _, k := range s.Keys.At(component).Keys {
		key := open(k)
		if key == nil || k.Readers[node] != nil {
			continue
		}
		sealed, err := mesh.Seal(s.Nodes.At(node).SealKey, statePurpose(component, k.Number), key)
		if err != nil {
			return 0, err
		}
		cmds = append(cmds, state.KeepStateKey{Component: component, Key: state.StateKey{Number: k.Number, Readers: map[string][]byte{node: sealed}}})
	}
	if len(cmds) == 0 {
		return s.Index, nil
	}
	return v.keepKeys(ctx, cmds...)
}

func (v *Vault) keepKeys(ctx context.Context, cmds ...state.Command) (index uint64, err error) {
	res, err := v.cfg.Replica.Propose(ctx, cmds...)
	if err != nil {
		return 0, err
	}
	for _, r := range res {
		err = errors.Join(err, r.Err())
	}
	return res[0].Index, err
}

// newStateKey returns a key without readers. A new leader may not know yet that another key has this number, and readers would be added to that
// key's record. They would then encrypt with a key that no other node has.
func (v *Vault) newStateKey(component string, number uint64) (c state.KeepStateKey, err error) {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails (crypto/rand)
	c = state.KeepStateKey{Component: component, Key: state.StateKey{Number: number}}
	c.Key.Managers, err = v.keyring().Seal(key, statePurpose(component, number))
	return c, err
}
